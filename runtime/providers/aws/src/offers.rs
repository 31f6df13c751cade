//! Compares the machines of a file with what EC2 offers, before anything is created or replaced.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_ec2::types::Image;
use kit_graph::parse_bytes;
use kit_model::{Address, MachineRequest};

use crate::connection::Connection;
use crate::errors::Failure;
use crate::listing::filter;
use crate::policy::types_of;
use crate::references::text;
use crate::volumes::gib_of;

impl Connection {
    /// Checks that images and instance types exist and fit together, as `RunInstances` does. Returns the first machine that EC2 would refuse, and the
    /// reason. If EC2 does not answer, or the operator may not ask, nothing is checked: the launch reports the reason.
    pub(crate) async fn check_offers(&self, machines: &[MachineRequest]) -> Result<(), (Address, String)> {
        let kinds: BTreeSet<&str> = machines.iter().flat_map(|one| types_of(&one.machine.properties)).collect();
        let by_name = filter("instance-type", kinds.into_iter().map(str::to_owned));
        let offered = self.reader.describe_instance_types().filters(by_name).into_paginator().items().send();
        let Ok(offered) = offered.collect::<Result<Vec<_>, _>>().await else { return Ok(()) };
        let mut architectures = BTreeMap::new();
        for kind in &offered {
            let supported = kind.processor_info().map(|processor| processor.supported_architectures());
            let supported: Vec<&str> = supported.unwrap_or_default().iter().map(|one| one.as_str()).collect();
            architectures.extend(kind.instance_type().map(|name| (name.as_str(), supported)));
        }
        let mut images = BTreeMap::new();
        for one in machines {
            let machine = &one.machine.properties;
            let refused = |why: String| (one.address.clone(), why);
            let id = text(machine, "image").unwrap_or_default();
            if !images.contains_key(id) {
                images.insert(id, self.image(id).await.map_err(refused)?);
            }
            let image = images.get(id).and_then(Option::as_ref);
            for kind in types_of(machine) {
                let Some(supported) = architectures.get(kind) else {
                    return Err(refused(format!("the region has no instance type {kind}")));
                };
                if let Some(of_image) = image.and_then(Image::architecture).map(|one| one.as_str())
                    && !supported.contains(&of_image)
                {
                    let supported = supported.join(" or ");
                    return Err(refused(format!("image {id} is for {of_image}, and {kind} is {supported}")));
                }
            }
            let disk = text(machine, "disk").and_then(|size| parse_bytes(size).ok()).map(gib_of);
            if let (Some(disk), Some(least)) = (disk, image.and_then(root_gib))
                && disk < least
            {
                return Err(refused(format!("its disk has {disk} GiB, and image {id} needs {least} GiB")));
            }
        }
        Ok(())
    }

    /// Returns an image, or nothing if EC2 does not answer.
    async fn image(&self, id: &str) -> Result<Option<Image>, String> {
        match self.reader.describe_images().image_ids(id).send().await {
            Ok(answer) => Ok(answer.images.unwrap_or_default().pop()),
            Err(error) => {
                let failure = Failure::of(&error);
                let is_missing = failure.is_not_found() || failure.is("InvalidAMIID.Malformed");
                if is_missing { Err(failure.into_provider().message) } else { Ok(None) }
            }
        }
    }
}

/// Size of an image's root disk in GiB.
fn root_gib(image: &Image) -> Option<u32> {
    let root = image.root_device_name()?;
    let disk = image.block_device_mappings().iter().find(|disk| disk.device_name() == Some(root))?;
    u32::try_from(disk.ebs()?.volume_size()?).ok()
}
