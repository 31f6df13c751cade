//! The data source `meta.hetzner`: the operator's token, images and server types.

use kit_graph::{SecretText, Value};
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, MetadataValue};
use kit_provider::{Bytes, CloudError, CloudResult, parse_fields};
use serde::Deserialize;

use crate::catalog::Image;
use crate::client::{Client, Token};
use crate::prices::price_in;

const BY: &str = "Hetzner Cloud";

pub(crate) struct HetznerSource;

/// The arguments of all its paths.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Arguments {
    name: String,
    selector: String,
    architecture: String,
    cores: i32,
    memory: Option<Bytes>,
}

impl MetadataSource for HetznerSource {
    fn name(&self) -> &'static str {
        "hetzner"
    }

    fn look_up(&self, query: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let event_loop = kit_system::event_loop().map_err(MetadataError::new)?;
        let answer = event_loop.block_on(look_up(query));
        answer.map_err(MetadataError::new)
    }
}

async fn look_up(query: &MetadataQuery) -> CloudResult<MetadataAnswer> {
    let arguments: Arguments = parse_fields(&query.arguments.iter().cloned().collect())?;
    let (api, architecture) = (Client::new(Token::Operator), &*arguments.architecture);
    let id_of = |image: Option<Image>, wanted: String| match image {
        Some(image) => MetadataAnswer::data(Value::String(image.id.to_string()), BY),
        None => MetadataAnswer::absent(format!("no {wanted} for {architecture}")),
    };
    match query.path.as_str() {
        "token" => {
            // A commit refuses empty credentials.
            let token = Token::Operator
                .value()
                .unwrap_or_else(|_| SecretText::new(String::new()));
            let (value, by) = (MetadataValue::Secret(token), "HCLOUD_TOKEN".to_owned());
            Ok(MetadataAnswer { value, by })
        }
        "image" => {
            let image = api.image(&arguments.name, architecture).await?;
            Ok(id_of(image, format!("image {}", arguments.name)))
        }
        "snapshot" => {
            let filter = [
                ("type", "snapshot"),
                ("status", "available"),
                ("architecture", architecture),
                ("label_selector", &arguments.selector),
                ("sort", "created:desc"),
            ];
            let newest = api.list("images", &filter).await?.into_iter().next();
            Ok(id_of(
                newest,
                format!("snapshot with {}", arguments.selector),
            ))
        }
        "server_types" => server_types(&api, query, &arguments).await,
        other => Err(CloudError::invalid(format!(
            "unknown data source `meta.hetzner.{other}`"
        ))),
    }
}

async fn server_types(
    api: &Client,
    query: &MetadataQuery,
    wanted: &Arguments,
) -> CloudResult<MetadataAnswer> {
    let location = query
        .provider
        .as_ref()
        .and_then(|it| it.properties.get("location")?.as_str());
    let location = location.ok_or_else(|| CloudError::invalid("the provider has no location"))?;
    let mebibytes = wanted.memory.map_or(0, |Bytes(bytes)| bytes >> 20);
    let mebibytes = f64::from(u32::try_from(mebibytes).unwrap_or(u32::MAX));
    let mut types = api.server_types().await?;
    types.retain(|it| {
        it.architecture == wanted.architecture
            && it.cores >= f64::from(wanted.cores)
            && it.memory * 1024.0 >= mebibytes
            && it.is_offered_in(location)
            && it.end_in(location).is_none()
    });
    types.sort_by_key(|it| price_in(&it.prices, location).unwrap_or(u64::MAX));
    if types.is_empty() {
        return Ok(MetadataAnswer::absent(format!(
            "{location} has no such server type"
        )));
    }
    let names = types.into_iter().map(|it| Value::String(it.name));
    Ok(MetadataAnswer::data(Value::List(names.collect()), BY))
}
