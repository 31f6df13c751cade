//! Compares the machines of a file with what EC2 offers, before anything is created or replaced.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_ec2::types::{Image, InstanceTypeInfo, LocationType};
use kit_model::{Address, MachineRequest, ProviderError, Spec};

use crate::connection::Connection;
use crate::errors::Failure;
use crate::listing::filter;
use crate::policy::{types_in, types_of};
use crate::references::{gib, text};

impl Connection {
    /// Checks that images and instance types exist and fit together, as `RunInstances` does.
    /// Returns the first machine that EC2 would refuse, and the reason. If EC2 does not answer, or
    /// the operator may not ask, nothing is checked: the launch reports the reason.
    pub(crate) async fn check_offers(
        &self,
        machines: &[MachineRequest],
    ) -> Result<(), (Address, String)> {
        let kinds: BTreeSet<&str> = machines
            .iter()
            .flat_map(|one| types_of(&one.machine.properties))
            .collect();
        let Some(offers) = self.instance_types(kinds).await else {
            return Ok(());
        };
        let mut images = BTreeMap::new();
        for one in machines {
            let machine = &one.machine.properties;
            let refused = |why: String| (one.address.clone(), why);
            let id = text(machine, "image").unwrap_or_default();
            if !images.contains_key(id) {
                images.insert(
                    id,
                    self.image(id)
                        .await
                        .map_err(|error| refused(error.message))?,
                );
            }
            let image = images.get(id).and_then(Option::as_ref);
            for kind in types_of(machine) {
                let Some(offer) = offers.get(kind) else {
                    return Err(refused(format!("the region has no instance type {kind}")));
                };
                let processor = offer.processor_info().into_iter();
                let supported = processor.flat_map(|it| it.supported_architectures());
                let supported: Vec<&str> = supported.map(|it| it.as_str()).collect();
                if let Some(of_image) = image.and_then(Image::architecture).map(|one| one.as_str())
                    && !supported.contains(&of_image)
                {
                    let supported = supported.join(" or ");
                    return Err(refused(format!(
                        "image {id} is for {of_image}, and {kind} is {supported}"
                    )));
                }
            }
            if let (Some(disk), Some(least)) = (gib(machine, "disk"), image.and_then(root_gib))
                && disk < least
            {
                return Err(refused(format!(
                    "its disk has {disk} GiB, and image {id} needs {least} GiB"
                )));
            }
        }
        Ok(())
    }

    /// Returns those of these instance types that exist, by name. None if EC2 does not answer.
    pub(crate) async fn instance_types(
        &self,
        names: BTreeSet<&str>,
    ) -> Option<BTreeMap<String, InstanceTypeInfo>> {
        let request = self
            .reader
            .describe_instance_types()
            .filters(filter("instance-type", names));
        let offers = request.into_paginator().items().send().try_collect().await;
        let with_name = |offer: InstanceTypeInfo| Some((offer.instance_type()?.to_string(), offer));
        Some(offers.ok()?.into_iter().filter_map(with_name).collect())
    }

    /// Checks that the zone of each member in the groups of `machines` offers one of its instance
    /// types. Other machines can use any zone of their network. If EC2 does not answer, nothing is
    /// checked.
    pub(crate) async fn check_zones(
        &self,
        spec: &Spec,
        machines: &[MachineRequest],
    ) -> Result<(), (Address, String)> {
        let is_new = |group: &str| {
            machines
                .iter()
                .any(|machine| machine.address.group() == group)
        };
        let members: Vec<_> = spec
            .members
            .values()
            .filter(|member| is_new(&member.group))
            .collect();
        if members.is_empty() {
            return Ok(());
        }
        let Ok(offers) = self.types_by_zone(&types_in(spec)).await else {
            return Ok(());
        };
        for member in members {
            let machine = &member.machine.properties;
            let Some(zone) = self.declared_zone(spec, machine, member.ip).await else {
                continue;
            };
            let fitting = offers
                .iter()
                .filter(|(_, offered)| types_of(machine).any(|kind| offered.contains(kind)));
            let fitting: Vec<&str> = fitting.map(|(zone, _)| zone.as_str()).collect();
            if !fitting.contains(&zone.as_str()) {
                let kinds = types_of(machine).collect::<Vec<_>>().join(" or ");
                let why = format!(
                    "zone {zone} does not offer {kinds}; these zones do: {}",
                    fitting.join(", ")
                );
                return Err((member.address.clone(), why));
            }
        }
        Ok(())
    }

    /// Returns the first zone that offers the most of these instance types. None without types, or
    /// if the operator may not ask. Left to itself, EC2 may choose a zone that lacks them: one of
    /// us-east-1 has no t3.
    pub(crate) async fn best_zone(
        &self,
        types: &BTreeSet<String>,
    ) -> Result<Option<String>, Failure> {
        if types.is_empty() {
            return Ok(None);
        }
        match self.types_by_zone(types).await {
            Ok(offers) => Ok(offers
                .into_iter()
                .rev()
                .max_by_key(|(_, offered)| offered.len())
                .map(|(zone, _)| zone)),
            Err(failure) if failure.is("UnauthorizedOperation") => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Returns those of `types` that each zone offers.
    async fn types_by_zone(
        &self,
        types: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, BTreeSet<String>>, Failure> {
        let request = self
            .reader
            .describe_instance_type_offerings()
            .location_type(LocationType::AvailabilityZone);
        let pages = request
            .filters(filter("instance-type", types))
            .into_paginator()
            .items()
            .send();
        let offers = pages.try_collect().await?;
        let mut zones: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (zone, kind) in offers
            .into_iter()
            .filter_map(|offer| offer.location.zip(offer.instance_type))
        {
            zones
                .entry(zone)
                .or_default()
                .insert(kind.as_str().to_owned());
        }
        Ok(zones)
    }

    /// Checks that the key pairs of machines exist. If EC2 does not answer, nothing is checked.
    pub(crate) async fn check_key_pairs(
        &self,
        machines: &[MachineRequest],
    ) -> Result<(), (Address, String)> {
        let keys = machines
            .iter()
            .filter_map(|one| Some((text(&one.machine.properties, "key")?, &one.address)));
        for (key, address) in keys.rev().collect::<BTreeMap<_, _>>() {
            let answer = self.reader.describe_key_pairs().key_names(key).send().await;
            if answer.is_err_and(|error| Failure::from(error).is_not_found()) {
                return Err((address.clone(), self.missing_key_pair(key)));
            }
        }
        Ok(())
    }

    /// Returns the message for a key pair that does not exist.
    pub(crate) fn missing_key_pair(&self, key: &str) -> String {
        format!(
            "EC2 key pair `{key}` does not exist in {}. Create it, or name another one in the file",
            self.region
        )
    }

    /// Returns an image, or nothing if EC2 does not answer.
    pub(crate) async fn image(&self, id: &str) -> Result<Option<Image>, ProviderError> {
        let response = self.reader.describe_images().image_ids(id).send().await;
        match response.map_err(Failure::from) {
            Ok(answer) => Ok(answer.images.unwrap_or_default().pop()),
            Err(failure) if failure.is_not_found() || failure.is("InvalidAMIID.Malformed") => {
                Err(failure.into())
            }
            Err(_) => Ok(None),
        }
    }
}

/// Size of an image's root disk in GiB.
fn root_gib(image: &Image) -> Option<u32> {
    let root = image.root_device_name()?;
    let disk = image
        .block_device_mappings()
        .iter()
        .find(|disk| disk.device_name() == Some(root))?;
    u32::try_from(disk.ebs()?.volume_size()?).ok()
}
