//! The monthly cost of a cluster, by the price list and without tax or traffic.

use kit_model::{MonthlyCost, Spec};
use kit_provider::{CloudError, CloudResult, machines_of, parse_fields};
use serde::Deserialize;

use crate::cloud::LOAD_BALANCER;
use crate::{Project, load_balancers, servers, volumes};

/// Number of decimal places in a sum. The price of a GiB has more than two.
const PLACES: usize = 6;

/// A cent in the unit of a sum.
const CENT: u64 = 10_000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct PriceList {
    currency: String,
    server_types: Vec<Product>,
    primary_ips: Vec<Product>,
    load_balancer_types: Vec<Product>,
    volume: VolumePrice,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Product {
    name: String,
    /// A primary IP has it in place of a name.
    #[serde(rename = "type")]
    kind: String,
    prices: Vec<Price>,
}

/// The price in one location.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Price {
    location: String,
    price_monthly: Amount,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VolumePrice {
    price_per_gb_month: Amount,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Amount {
    /// A decimal number, such as `3.4900000000`.
    net: String,
}

impl Amount {
    fn millionths(&self) -> Option<u64> {
        let (whole, fraction) = self.net.split_once('.').unwrap_or((&self.net, ""));
        let digits = format!("{whole}{fraction:0<PLACES$.PLACES$}");
        digits.parse().ok().filter(|_| !whole.is_empty())
    }
}

/// Returns the monthly price in a location, in millionths of the currency.
pub(crate) fn price_in(prices: &[Price], location: &str) -> Option<u64> {
    let price = prices.iter().find(|it| it.location == location)?;
    price.price_monthly.millionths()
}

fn price_of(products: &[Product], name: &str, location: &str) -> CloudResult<u64> {
    let product = products
        .iter()
        .find(|it| it.name == name || it.kind == name);
    let price = product.and_then(|it| price_in(&it.prices, location));
    price.ok_or_else(|| no_price(&format!("{name} in {location}")))
}

fn no_price(product: &str) -> CloudError {
    CloudError::fatal("NoPrice", format!("Hetzner lists no price for {product}"))
}

impl Project {
    /// Sums each machine with its first type and its IPv4 address, the volumes and the load
    /// balancers.
    pub(crate) async fn cost_of(&self, spec: &Spec) -> CloudResult<MonthlyCost> {
        let list: PriceList = self.api.get("pricing").await?;
        let mut prices = Vec::new();
        for (_, machine) in machines_of::<servers::Fields>(spec)? {
            let location = self.location_of(&machine);
            prices.push(price_of(&list.server_types, &machine.kind, location)?);
            prices.push(price_of(&list.primary_ips, "ipv4", location)?);
        }
        for volume in spec.volumes() {
            let price = list.volume.price_per_gb_month.millionths();
            let price = price.ok_or_else(|| no_price("volumes"))?;
            prices.push(price.saturating_mul(volumes::gibibytes(volume.properties)?));
        }
        for resource in spec
            .resources
            .iter()
            .filter(|it| it.instance.kind == LOAD_BALANCER)
        {
            let fields: load_balancers::Fields = parse_fields(&resource.instance.properties)?;
            prices.push(price_of(
                &list.load_balancer_types,
                &fields.kind,
                &self.location,
            )?);
        }
        Ok(MonthlyCost {
            cents: prices.into_iter().fold(CENT / 2, u64::saturating_add) / CENT,
            currency: list.currency,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_price_is_not_zero() {
        let prices = serde_json::json!([
            { "location": "fsn1", "price_monthly": { "net": "3.5000000000" } },
            { "location": "hel1", "price_monthly": { "net": "" } },
        ]);
        let prices: Vec<Price> = serde_json::from_value(prices).unwrap();
        let found = ["fsn1", "hel1", "ash"].map(|location| price_in(&prices, location));
        assert_eq!(found, [Some(3_500_000), None, None]);
    }

    #[test]
    fn amount_is_read_exactly_and_a_missing_one_is_not_zero() {
        let amounts = ["3.4900000000", "0.0572", "5", "", "free"].map(|net| {
            Amount {
                net: net.to_owned(),
            }
            .millionths()
        });
        assert_eq!(
            amounts,
            [Some(3_490_000), Some(57_200), Some(5_000_000), None, None]
        );
    }
}
