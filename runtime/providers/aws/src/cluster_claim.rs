//! The cluster's claim on its name: an IAM role, whose name is unique in the account. Its tags have
//! the cluster's ID and region. It is also the role of the managers.
//!
//! IAM roles belong to the account, but machines are listed for one region. A request from another
//! region would find the cluster without machines, so the region is checked.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_iam::types::{Role, Tag};
use kit_model::{
    ClusterUid, ContentHash, Difference, Kitc, Permissions, ProviderError, Setting, Spec,
};
use tokio::time::{Instant, sleep};

use crate::cloud::Account;
use crate::connection::Connection;
use crate::errors::{Failure, if_found};
use crate::requests::send_request;
use crate::{policy, tags};

/// IAM's error code for a role or instance profile that does not exist, or is too new.
const NO_SUCH_ENTITY: &str = "NoSuchEntity";

/// Maximum length of a role's name.
const MAX_NAME_CHARACTERS: usize = 64;

/// The name of the role's inline policy.
pub(crate) const POLICY: &str = "kit";

/// Returns the name of the role and of its instance profile.
pub(crate) fn name(cluster: &str) -> String {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "+=,.@_-".contains(letter);
    let name = format!("kit-{cluster}");
    if name.len() <= MAX_NAME_CHARACTERS && name.chars().all(fits) {
        return name;
    }
    // The hash keeps shortened names unique.
    let hash = ContentHash::of(&[cluster.as_bytes()]);
    let readable: String = name
        .chars()
        .map(|letter| if fits(letter) { letter } else { '-' })
        .take(31)
        .collect();
    format!("{readable}-{hash}")
}

fn conflict(why: String) -> ProviderError {
    ProviderError::new("AnchorConflict", why)
}

/// Adds the command that an administrator can run, if the operator lacks the right for a call to
/// IAM.
fn needs_administrator(failure: Failure, what: &str) -> ProviderError {
    let error = ProviderError::from(failure);
    if error.code != "AccessDenied" {
        return error;
    }
    let help = format!(
        "an administrator can {what} the managers' role with `{}`",
        Kitc::AwsUpdateRole
    );
    ProviderError {
        message: format!("{}; {help}", error.message),
        ..error
    }
}

/// Error for a cluster in another region than `here`, or in an unknown one.
fn wrong_region(role: &str, cluster: &str, region: Option<&str>, here: &str) -> ProviderError {
    let key = tags::REGION;
    conflict(match region {
        Some(existing) => format!(
            "cluster {cluster} is in region {existing}, not in {here}. Set `region` of the provider (or AWS_REGION) to {existing}, or choose \
             another name for a new cluster: names are unique in an AWS account"
        ),
        None => format!(
            "IAM role {role} of the cluster {cluster} has no tag {key}. If the cluster is in {here}, run \
             `aws iam tag-role --role-name {role} --tags Key={key},Value={here}`"
        ),
    })
}

/// Attempts of a call to IAM that gets no answer, and the pause between them.
const ATTEMPTS: u32 = 4;
const PAUSE: Duration = Duration::from_secs(1);

/// Time until all of IAM shows a new role or instance profile. Source: "Changes that I make are not
/// always immediately visible" in the IAM User Guide, which gives no limit; Terraform waits this
/// long.
const CREATION_DELAY: Duration = Duration::from_secs(120);

/// Time until IAM lets a role be deleted whose policy was just deleted. Shorter, because the
/// conflict is often real.
const DELETION_DELAY: Duration = Duration::from_secs(15);

/// Repeats a call while it fails with `stale_code`, for at most `delay`.
async fn until_consistent<T, F>(
    stale_code: &str,
    delay: Duration,
    call: impl Fn() -> F,
) -> Result<T, ProviderError>
where
    F: Future<Output = Result<T, ProviderError>>,
{
    let deadline = Instant::now() + delay;
    loop {
        match call().await {
            Err(error) if error.code == stale_code && Instant::now() < deadline => {
                sleep(PAUSE).await
            }
            result => return result,
        }
    }
}

/// Sends a request to IAM, and repeats it if there is no answer. Names are unique in IAM, so a
/// repetition creates nothing twice.
macro_rules! sent {
    ($request:expr) => {{
        let request = $request;
        let mut attempt = 1;
        loop {
            match kit_provider::as_operator(send_request(request.clone().send())).await? {
                Err(failure) if failure.may_have_worked() && attempt < ATTEMPTS => {
                    attempt += 1;
                    sleep(PAUSE).await;
                }
                answer => break answer.map(|_| ()),
            }
        }
    }};
}

/// Checks that the instance profile `name` has the role of the same name. The managers' machines
/// get the role of the profile.
fn only_its_own(name: &str, roles: &[Role]) -> Result<(), ProviderError> {
    match roles {
        [role] if role.role_name == name => Ok(()),
        [] => Err(ProviderError::new(
            "NotYet",
            format!("IAM does not show the role of the instance profile {name} yet"),
        )),
        [other, ..] => Err(conflict(format!(
            "the instance profile {name} has the role {other} instead of {name}. Remove it: `aws iam \
             remove-role-from-instance-profile --instance-profile-name {name} --role-name {other}`",
            other = other.role_name
        ))),
    }
}

#[async_trait]
impl Permissions for Account {
    /// Adds the rights that managers of this version need for the machines of `spec`, and sets the
    /// permissions boundary of the file. Returns the name of the role if something changed.
    /// Instance types that are allowed or in use stay allowed: machines of an earlier revision may
    /// have to be replaced.
    async fn update_permissions(&self, spec: &Spec) -> Result<Option<String>, ProviderError> {
        let connection = self.connection().await;
        let Some(uid) = connection.cluster_claim(&spec.cluster).await? else {
            return Ok(None);
        };
        connection.write_policy(spec, &uid).await
    }
}

impl Connection {
    /// Returns the ID of the cluster with this name, if it exists.
    pub(crate) async fn cluster_claim(
        &self,
        cluster: &str,
    ) -> Result<Option<ClusterUid>, ProviderError> {
        let name = name(cluster);
        let Some(answer) = if_found(self.iam.get_role().role_name(&name).send().await)? else {
            return Ok(None);
        };
        let tags = answer.role.and_then(|role| role.tags).unwrap_or_default();
        let text = |key: &str| {
            tags.iter()
                .find(|tag| tag.key == key)
                .map(|tag| tag.value.as_str())
        };
        let uid = text(tags::UID).filter(|_| text(tags::CLUSTER) == Some(cluster));
        let Some(uid) = uid else {
            return Err(conflict(format!(
                "IAM role {name} exists, but Kit did not create it for the cluster {cluster}; choose another name for the cluster"
            )));
        };
        match text(tags::REGION) {
            Some(region) if region == self.region => Ok(Some(ClusterUid::from(uid))),
            region => Err(wrong_region(&name, cluster, region, &self.region)),
        }
    }

    /// Creates the role, within the permissions boundary if there is one. Returns the ID in its tags.
    pub(crate) async fn claim_cluster(
        &self,
        cluster: &str,
        uid: &ClusterUid,
        boundary: Option<&str>,
    ) -> Result<ClusterUid, ProviderError> {
        let tag = |key: &str, value: &str| {
            Tag::builder()
                .key(key)
                .value(value)
                .build()
                .map_err(|error| ProviderError::new("InvalidTag", error.to_string()))
        };
        let request = self
            .iam
            .create_role()
            .role_name(name(cluster))
            .description(format!("Managers of the Kit cluster {cluster}"))
            .assume_role_policy_document(policy::TRUST)
            .set_permissions_boundary(boundary.map(str::to_owned))
            .tags(tag(tags::CLUSTER, cluster)?)
            .tags(tag(tags::UID, uid.as_str())?)
            .tags(tag(tags::REGION, &self.region)?);
        match sent!(request) {
            Ok(()) => Ok(uid.clone()),
            // If two operators create it at once, the first one wins.
            Err(failure) if failure.is("EntityAlreadyExists") => {
                until_consistent(NO_SUCH_ENTITY, CREATION_DELAY, || {
                    self.existing_claim(cluster)
                })
                .await
            }
            Err(failure) => Err(needs_administrator(failure, "create")),
        }
    }

    async fn existing_claim(&self, cluster: &str) -> Result<ClusterUid, ProviderError> {
        self.cluster_claim(cluster).await?.ok_or_else(|| {
            ProviderError::new(
                NO_SUCH_ENTITY,
                format!("IAM does not show the role {}", name(cluster)),
            )
        })
    }

    /// Creates the policy and the instance profile of the role. Writes nothing that is up to date,
    /// because the operator may lack the right.
    pub(crate) async fn ensure_manager_role(&self, spec: &Spec) -> Result<(), ProviderError> {
        until_consistent(NO_SUCH_ENTITY, CREATION_DELAY, || {
            self.complete_manager_role(spec)
        })
        .await
    }

    async fn complete_manager_role(&self, spec: &Spec) -> Result<(), ProviderError> {
        let name = name(&spec.cluster);
        self.write_policy(spec, &self.existing_claim(&spec.cluster).await?)
            .await?;
        let roles = if_found(self.roles_of_profile(&name).await)?.flatten();
        if roles.is_none() {
            let create = self.iam.create_instance_profile();
            if let Err(failure) = sent!(create.instance_profile_name(&name))
                && !failure.is("EntityAlreadyExists")
            {
                return Err(needs_administrator(failure, "create"));
            }
        }
        match roles.as_deref().unwrap_or_default() {
            [] => {
                let add = self
                    .iam
                    .add_role_to_instance_profile()
                    .instance_profile_name(&name)
                    .role_name(&name);
                match sent!(add) {
                    Ok(()) => Ok(()),
                    // A profile has at most one role, and another operator just added one.
                    Err(failure) if failure.is("LimitExceeded") => {
                        let roles = self.roles_of_profile(&name).await?;
                        only_its_own(&name, &roles.unwrap_or_default())
                    }
                    Err(failure) => Err(needs_administrator(failure, "create")),
                }
            }
            roles => only_its_own(&name, roles),
        }
    }

    /// Sets the permissions boundary of the file if the role has another one or none. Returns false
    /// if nothing was changed. A boundary that the file does not name stays.
    async fn set_boundary(&self, name: &str, spec: &Spec) -> Result<bool, ProviderError> {
        let Some(wanted) = policy::boundary_of(&spec.provider.properties) else {
            return Ok(false);
        };
        let response = self.iam.get_role().role_name(name).send().await;
        let role = response.map_err(Failure::from)?.role;
        let has = role.and_then(|role| role.permissions_boundary?.permissions_boundary_arn);
        if has.as_deref() == Some(wanted) {
            return Ok(false);
        }
        let put = self
            .iam
            .put_role_permissions_boundary()
            .role_name(name)
            .permissions_boundary(wanted);
        sent!(put).map_err(|failure| needs_administrator(failure, "change"))?;
        Ok(true)
    }

    async fn write_policy(
        &self,
        spec: &Spec,
        uid: &ClusterUid,
    ) -> Result<Option<String>, ProviderError> {
        let name = name(&spec.cluster);
        let mut has_changed = self.set_boundary(&name, spec).await?;
        if let Some(policy) = self.completed_policy(spec, uid).await? {
            let put = self
                .iam
                .put_role_policy()
                .role_name(&name)
                .policy_name(POLICY)
                .policy_document(policy);
            sent!(put).map_err(|failure| needs_administrator(failure, "change"))?;
            has_changed = true;
        }
        // Last, because repairs need only the policy above.
        if let Some(wanted) = policy::managed_policies(&spec.provider.properties) {
            has_changed |= self.set_managed_policies(&name, &wanted).await?;
        }
        Ok(has_changed.then(|| format!("IAM role {name}")))
    }

    /// Returns the ARNs of the managed policies of a role.
    async fn attached_policies(&self, role: &str) -> Result<BTreeSet<String>, Failure> {
        let request = self.iam.list_attached_role_policies().role_name(role);
        let policies = request
            .into_paginator()
            .items()
            .send()
            .try_collect()
            .await?;
        Ok(policies
            .into_iter()
            .filter_map(|it| it.policy_arn)
            .collect())
    }

    /// Gives a role exactly these managed policies. Returns false if it had them already.
    async fn set_managed_policies(
        &self,
        role: &str,
        wanted: &BTreeSet<String>,
    ) -> Result<bool, ProviderError> {
        let attached = self.attached_policies(role).await?;
        // In this order, a refused policy does not cost the role the one that it replaces.
        for arn in wanted.difference(&attached) {
            let attach = self
                .iam
                .attach_role_policy()
                .role_name(role)
                .policy_arn(arn);
            sent!(attach).map_err(|failure| needs_administrator(failure, "change"))?;
        }
        for arn in attached.difference(wanted) {
            let detach = self
                .iam
                .detach_role_policy()
                .role_name(role)
                .policy_arn(arn);
            if_found(sent!(detach)).map_err(|failure| needs_administrator(failure, "change"))?;
        }
        Ok(attached != *wanted)
    }

    /// Compares the managed policies of the managers' role with the file, if that lists them.
    pub(crate) async fn compare_policies(&self, spec: &Spec) -> Result<Vec<Difference>, Failure> {
        let wanted = policy::managed_policies(&spec.provider.properties);
        let Some((wanted, managers)) = wanted.zip(spec.leader.as_deref()) else {
            return Ok(Vec::new());
        };
        let setting = |arn| Setting::Other(format!("the IAM policy {arn}"));
        let [wanted, attached] = [wanted, self.attached_policies(&name(&spec.cluster)).await?]
            .map(|arns| arns.into_iter().map(setting));
        Ok(Difference::between(&managers.into(), wanted, attached))
    }

    /// Returns the next policy of the managers' role, if it lacks a permission for `spec`.
    pub(crate) async fn completed_policy(
        &self,
        spec: &Spec,
        uid: &ClusterUid,
    ) -> Result<Option<String>, ProviderError> {
        let name = name(&spec.cluster);
        let response = self
            .iam
            .get_role_policy()
            .role_name(&name)
            .policy_name(POLICY)
            .send()
            .await;
        let has = if_found(response)?.and_then(|answer| policy::read(&answer.policy_document));
        let mut types = policy::types_in(spec);
        types.extend(has.as_ref().map(policy::types_allowed).unwrap_or_default());
        types.extend(self.types_in_use(uid).await?);
        let wanted = policy::managers(spec, &self.region, &types);
        let is_complete = has
            .as_ref()
            .is_some_and(|has| policy::allows_all(has, &wanted));
        Ok((!is_complete).then(|| policy::completed(has, wanted).to_string()))
    }

    /// Returns the roles of an instance profile.
    async fn roles_of_profile(&self, name: &str) -> Result<Option<Vec<Role>>, Failure> {
        let request = self.iam.get_instance_profile().instance_profile_name(name);
        Ok(request.send().await?.instance_profile.map(|it| it.roles))
    }

    pub(crate) async fn release_cluster(
        &self,
        cluster: &str,
        uid: &ClusterUid,
    ) -> Result<(), ProviderError> {
        let Some(owner) = self.cluster_claim(cluster).await? else {
            return Ok(());
        };
        if owner != *uid {
            return Err(conflict(format!(
                "the name {cluster} now belongs to another cluster, {owner}"
            )));
        }
        let name = name(cluster);
        until_consistent("DeleteConflict", DELETION_DELAY, || self.delete_role(&name)).await
    }

    async fn delete_role(&self, name: &str) -> Result<(), ProviderError> {
        let iam = &self.iam;
        let profile = iam
            .remove_role_from_instance_profile()
            .instance_profile_name(name)
            .role_name(name);
        if_found(sent!(profile))?;
        if_found(sent!(
            iam.delete_instance_profile().instance_profile_name(name)
        ))?;
        if_found(sent!(
            iam.delete_role_policy().role_name(name).policy_name(POLICY)
        ))?;
        // The role is deleted last: an interrupted deletion finds the rest by it.
        let result = if_found(sent!(iam.delete_role().role_name(name)));
        if result
            .as_ref()
            .is_err_and(|failure| failure.is("DeleteConflict"))
        {
            // The caller tries again. Only the operator of a file with `manager_policies` has the
            // right to detach them, and others get the conflict.
            let _ = self.set_managed_policies(name, &BTreeSet::new()).await;
        }
        result?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_roles_fit_and_are_kept_apart() {
        assert_eq!(name("demo"), "kit-demo");
        let long = [
            name(&"x".repeat(80)),
            name(&"x".repeat(81)),
            name("a b"),
            name("a/b"),
        ];
        for one in &long {
            assert!(
                one.len() <= MAX_NAME_CHARACTERS && !one.contains([' ', '/']),
                "{one}"
            );
        }
        assert_ne!(long[0], long[1]);
        assert_ne!(long[2], long[3]);
    }
}
