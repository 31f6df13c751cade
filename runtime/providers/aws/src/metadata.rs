//! The data source `meta.aws`: region, images, CloudFormation stacks, and the EC2 instance on which
//! kitc runs.

use std::collections::BTreeSet;

use aws_sdk_ec2::types::ImageState;
use kit_graph::Value;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, ProviderError};

use crate::connection::{Connection, ambient_region};
use crate::errors::Failure;
use crate::listing::{filter, of_tag};
use crate::references::text;
use crate::{instance, stacks};

/// Default of the argument `vpc` of `meta.aws.subnets`.
const ANY_VPC: &str = "*";

/// The data source `meta.aws`.
#[derive(Debug, Clone, Copy, Default)]
pub struct AwsSource;

impl MetadataSource for AwsSource {
    fn name(&self) -> &'static str {
        "aws"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let event_loop = kit_system::event_loop().map_err(MetadataError::new)?;
        event_loop.block_on(async {
            match question.path.as_str() {
                "region" => region().await,
                "image" => image(question).await,
                "vpc" | "subnets" | "security_group" => network(question).await,
                other if other.starts_with("instance.") => {
                    instance::look_up(other.trim_start_matches("instance."), question).await
                }
                other if other.starts_with("stack.") => {
                    stacks::look_up(other.trim_start_matches("stack."), question).await
                }
                other => Err(MetadataError::new(format!(
                    "unknown data source `meta.aws.{other}`"
                ))),
            }
        })
    }
}

/// Returns an argument of the question.
pub(crate) fn argument<'q>(
    question: &'q MetadataQuery,
    wanted: &str,
) -> Result<&'q str, MetadataError> {
    let found = question.arguments.iter().find(|(name, _)| name == wanted);
    found
        .and_then(|(_, value)| value.as_str())
        .ok_or_else(|| MetadataError::new(format!("missing argument `{wanted}`")))
}

/// Returns the error of a request to AWS. `what` is its purpose.
pub(crate) fn cannot(what: &str, error: impl Into<Failure>) -> MetadataError {
    let reply = ProviderError::from(error.into());
    MetadataError::new(format!("cannot {what}: {reply}"))
        .with_help("to see the credentials that are used, run `aws sts get-caller-identity`")
}

/// Returns the region of the cluster. `kitc metadata cat` may have none, and uses that of the
/// environment.
pub(crate) async fn region_of(question: &MetadataQuery) -> Result<String, MetadataError> {
    let region = match &question.provider {
        Some(provider) => text(&provider.properties, "region").map(str::to_owned),
        None => ambient_region().await,
    };
    region.ok_or_else(|| MetadataError::new("no AWS region found"))
}

async fn region() -> Result<MetadataAnswer, MetadataError> {
    let region = ambient_region().await.ok_or_else(|| {
        MetadataError::new("no AWS region found")
            .with_help("run `export AWS_REGION=eu-west-1`, or set `region` in ~/.aws/config")
    })?;
    let by = match std::env::var("AWS_REGION") {
        Ok(_) => "AWS_REGION",
        Err(_) => "the AWS profile or the metadata service",
    };
    Ok(MetadataAnswer::data(Value::String(region), by))
}

/// Finds parts of an existing network by a tag. Subnets are returned with their addresses, other
/// parts by ID.
async fn network(question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
    let (name, tag) = (argument(question, "name")?, argument(question, "tag")?);
    let region = &region_of(question).await?;
    let ec2 = Connection::to(region).await.reader;
    let by_tag = of_tag(tag, name);
    let search = format!("search {region}");
    let found: Vec<(String, String)> = match question.path.as_str() {
        "vpc" => {
            let answer = ec2.describe_vpcs().filters(by_tag).send().await;
            let vpcs = answer.map_err(|error| cannot(&search, error))?.vpcs;
            vpcs.into_iter()
                .flatten()
                .filter_map(|one| one.vpc_id.zip(one.cidr_block))
                .collect()
        }
        "subnets" => {
            let mut request = ec2.describe_subnets().filters(by_tag);
            if let Ok(vpc) = argument(question, "vpc")
                && vpc != ANY_VPC
            {
                request = request.filters(filter("vpc-id", [vpc]));
            }
            let answer = request
                .send()
                .await
                .map_err(|error| cannot(&search, error))?;
            let subnets = answer.subnets.unwrap_or_default();
            let vpcs: BTreeSet<&str> = subnets
                .iter()
                .filter_map(|subnet| subnet.vpc_id())
                .collect();
            if let vpcs @ [first, _, ..] = &Vec::from_iter(vpcs)[..] {
                let vpcs = vpcs.join(", ");
                return Err(MetadataError::new(format!(
                    "subnets with the tag {tag} = {name} are in several VPCs: {vpcs}"
                ))
                .with_help(format!(
                    "name one of them: meta.aws.subnets({name:?}, {tag:?}, {first:?})"
                )));
            }
            subnets
                .into_iter()
                .filter_map(|one| one.subnet_id.zip(one.cidr_block))
                .collect()
        }
        _ => {
            let answer = ec2.describe_security_groups().filters(by_tag).send().await;
            let answer = answer.map_err(|error| cannot(&search, error))?;
            answer
                .security_groups
                .into_iter()
                .flatten()
                .filter_map(|one| Some((one.group_id?, one.group_name.unwrap_or_default())))
                .collect()
        }
    };
    let by = format!("EC2 in {region}, with the tag {tag} = {name}");
    let what = question.path.as_str();
    match found.as_slice() {
        [] => Ok(MetadataAnswer::absent(format!(
            "no {what} with the tag {tag} = {name} in {region}"
        ))),
        subnets if what == "subnets" => {
            let subnets = subnets
                .iter()
                .map(|(id, cidr)| (id.clone(), Value::String(cidr.clone())));
            Ok(MetadataAnswer::data(Value::Map(subnets.collect()), by))
        }
        [(id, _)] => Ok(MetadataAnswer::data(Value::String(id.clone()), by)),
        several => {
            let ids: Vec<&str> = several.iter().map(|(id, _)| id.as_str()).collect();
            Err(MetadataError::new(format!(
                "{} have the tag {tag} = {name} in {region}",
                ids.join(", ")
            ))
            .with_help(format!("write the ID instead of `meta.aws.{what}(…)`")))
        }
    }
}

async fn image(question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
    let (name, owner) = (argument(question, "name")?, argument(question, "owner")?);
    let region = &region_of(question).await?;
    let connection = Connection::to(region).await;
    let request = connection.reader.describe_images().owners(owner);
    let request = request
        .filters(filter("name", [name]))
        .filters(filter("state", ["available"]));
    let images = request.into_paginator().items().send().try_collect().await;
    let images = images.map_err(|error| cannot(&format!("list images in {region}"), error))?;
    let newest = images
        .into_iter()
        .filter(|image| image.state == Some(ImageState::Available))
        // The ID decides between two images of the same time.
        .filter_map(|image| {
            Some((
                image.creation_date?,
                image.name.unwrap_or_default(),
                image.image_id?,
            ))
        })
        .max();
    Ok(match newest {
        Some((_, found, id)) => {
            MetadataAnswer::data(Value::String(id), format!("EC2 in {region}, as {found}"))
        }
        None => MetadataAnswer::absent(format!("no image {name} of owner {owner} in {region}")),
    })
}
