//! Deletion of the declared resources when a cluster is destroyed: in reverse order of their
//! creation, and only those with the tags of the cluster.

use aws_sdk_ec2::types::Tag;
use kit_model::{Address, ClusterUid, ProviderError};

use crate::connection::Connection;
use crate::errors::{Failure, if_found};
use crate::listing::filter;
use crate::requests::send_request;
use crate::tags;

/// Sends a request of the operator. A resource that is already gone is no error.
macro_rules! call {
    ($request:expr) => {
        match send_request($request.send()).await? {
            Ok(_) => Ok(()),
            Err(failure) if failure.is_not_found() || failure.is("Gateway.NotAttached") => Ok(()),
            Err(failure) => Err(ProviderError::from(failure)),
        }
    };
}

impl Connection {
    pub(crate) async fn remove(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        let resources = self.resources(uid).await?;
        for resource in resources
            .iter()
            .filter(|resource| resource.owner.address == *address)
        {
            if resource.is_load_balancer {
                self.remove_load_balancer(&resource.id).await?;
            }
            match resource.adopted {
                true => self.let_go(&resource.id).await?,
                false => self.remove_one(&resource.id).await?,
            }
        }
        Ok(())
    }

    /// Removes Kit's tags from a resource that stays, such as a network that an earlier version has adopted.
    async fn let_go(&self, id: &str) -> Result<(), ProviderError> {
        // All in one call: the right to remove tags depends on one of them.
        let names = [
            tags::CLUSTER,
            tags::ADDRESS,
            tags::READY,
            tags::ADOPTED,
            tags::RESOURCE,
        ];
        let ownership = names.map(|name| Tag::builder().key(name).build()).into();
        call!(
            self.writer
                .delete_tags()
                .resources(id)
                .set_tags(Some(ownership))
        )
    }

    /// Deletes the load balancer of a security group, with its listeners and target groups.
    async fn remove_load_balancer(&self, group: &str) -> Result<(), ProviderError> {
        if let Some(balancer) = self.load_balancer(group).await? {
            call!(
                self.elb
                    .delete_load_balancer()
                    .set_load_balancer_arn(balancer.load_balancer_arn)
            )?;
        }
        for targets in self.target_groups_named(group).await? {
            call!(
                self.elb
                    .delete_target_group()
                    .set_target_group_arn(targets.target_group_arn)
            )?;
        }
        Ok(())
    }

    async fn remove_one(&self, id: &str) -> Result<(), ProviderError> {
        let ec2 = &self.writer;
        match id.split('-').next().unwrap_or_default() {
            "vpc" => call!(ec2.delete_vpc().vpc_id(id)),
            "subnet" => {
                // EC2's documentation does not say whether a subnet with reservations can be
                // deleted.
                let Some(reserved) = if_found(self.reservations(id).await)? else {
                    return Ok(());
                };
                for (reservation, _) in reserved {
                    call!(
                        ec2.delete_subnet_cidr_reservation()
                            .subnet_cidr_reservation_id(reservation)
                    )?;
                }
                call!(ec2.delete_subnet().subnet_id(id))
            }
            "nat" => {
                call!(ec2.delete_nat_gateway().nat_gateway_id(id))?;
                // EC2 shows a deleted one for an hour.
                self.let_go(id).await
            }
            "sg" => call!(ec2.delete_security_group().group_id(id)),
            "igw" => {
                let response = self
                    .reader
                    .describe_internet_gateways()
                    .internet_gateway_ids(id)
                    .send()
                    .await;
                let Some(answer) = if_found(response)? else {
                    return Ok(());
                };
                for vpc in answer
                    .internet_gateways()
                    .iter()
                    .flat_map(|gateway| gateway.attachments())
                    .filter_map(|to| to.vpc_id())
                {
                    call!(
                        ec2.detach_internet_gateway()
                            .internet_gateway_id(id)
                            .vpc_id(vpc)
                    )?;
                }
                call!(ec2.delete_internet_gateway().internet_gateway_id(id))
            }
            "rtb" => {
                let response = self
                    .reader
                    .describe_route_tables()
                    .route_table_ids(id)
                    .send()
                    .await;
                let Some(answer) = if_found(response)? else {
                    return Ok(());
                };
                let tables = answer.route_tables();
                let associations = tables.iter().flat_map(|table| table.associations());
                for association in
                    associations.filter_map(|association| association.route_table_association_id())
                {
                    call!(ec2.disassociate_route_table().association_id(association))?;
                }
                call!(ec2.delete_route_table().route_table_id(id))
            }
            "eni" => {
                // The Elastic IP existed before the cluster, and stays in the account.
                let by_interface = filter("network-interface-id", [id]);
                let answer = self
                    .reader
                    .describe_addresses()
                    .filters(by_interface)
                    .send()
                    .await
                    .map_err(Failure::from)?;
                for association in answer
                    .addresses()
                    .iter()
                    .filter_map(|address| address.association_id())
                {
                    call!(ec2.disassociate_address().association_id(association))?;
                }
                call!(ec2.delete_network_interface().network_interface_id(id))
            }
            _ => Err(ProviderError::new(
                "UnknownKind",
                format!("this version of kitc cannot delete {id}"),
            )
            .permanent()),
        }
    }
}
