//! The managers' volumes, the first manager and the wait condition in a template.

use std::time::Duration;

use kit_graph::{Graph, Instance, Value as Field};
use kit_model::{
    Address, BootDisk, BootDocument, Generation, MachineRequest, OwnershipTags, Token,
};
use kit_provider::labels;
use kit_provider::user_data::{Program, START, UserData, UserDataError};
use kit_system::stack::{STACK, StackRecord, UNKNOWN_UID};
use serde_json::{Value, json};

use super::completion::UNKNOWN_CONTENT;
use super::life_cycle::TEARDOWN;
use super::template::{
    Template, attribute, cluster_uid, id_in, join, logical_id, reference, split, tag_list,
};
use super::{PROFILE, Result, Stack, TemplateError, time_limit};
use crate::machines::{HOP_LIMIT, MAX_USER_DATA_BYTES, has_root_disk};
use crate::references::{gib, int, of_network, security_groups, text};
use crate::{Account, tags, volumes};

/// Logical IDs.
const INSTANCE: &str = "FirstManager";
const LAUNCH_TEMPLATE: &str = "FirstManagerTags";
const ATTACHMENT: &str = "FirstManagerAttachment";
const HANDLE: &str = "SwarmFormedHandle";

/// Room in the user data for the value of a parameter, such as the name of a key pair.
const MAX_VALUE_BYTES: usize = 255;

/// Room for the URL of the wait condition.
const MAX_URL_BYTES: usize = 600;

/// Maximum timeout of a wait condition.
const MAX_WAIT: Duration = Duration::from_hours(12);

/// Heredoc delimiter of the stack's values. The name of a key pair has no tab.
const END: &str = "KIT\tSTACK";

/// Shell code that fails the stack if the script ends without a `kitc`, which would send all other
/// signals. A wrong URL would otherwise end in a timeout without a reason.
const ON_EXIT: &str = r#"kit_no_program() {
[ -x "$KITC" ] || curl -fsSm 30 -X PUT -H Content-Type: -d '{"Status":"FAILURE","UniqueId":"kit","Data":"kit","Reason":"The first manager cannot get kitc. Check that its URL serves the program of the export."}' "$(sed -n 's/.*"signal_url":"\([^"]*\)".*/\1/p;q' "$KIT_DIR/stack")"
}
trap kit_no_program EXIT
"#;

/// Source of the first manager's `kitc`, unless its machine has the field `kitc`.
#[derive(Debug, Clone, Copy)]
pub enum ProgramSource<'a> {
    /// The release of this program.
    Release,
    /// A URL that serves this program, or its build for the image's architecture.
    Url(&'a str),
    /// The image.
    Image,
}

impl Account {
    /// Returns the `kitc` that the first manager of a stack downloads. No operator can send it one.
    ///
    /// # Errors
    /// If the source has none, or contradicts the machine.
    pub async fn program_of_stack(
        &self,
        machine: &Instance,
        source: ProgramSource<'_>,
    ) -> Result<Option<Program>> {
        Ok(Some(
            match (Program::of(machine).map_err(UserDataError::from)?, source) {
                (Some(_), ProgramSource::Url(_)) => return Err(TemplateError::TwoPrograms),
                (Some(own), _) => own,
                (None, ProgramSource::Image) => return Ok(None),
                (None, ProgramSource::Release) => self
                    .release_for(machine)
                    .await
                    .ok_or(TemplateError::NoProgram)?,
                (None, ProgramSource::Url(url)) => {
                    let file = self.connection().await.program_for(machine).await?;
                    Program::new(url, file.sha256())
                        .map_err(|_| TemplateError::InvalidUrl(url.to_owned()))?
                }
            },
        ))
    }
}

fn volume_id(member: &Address) -> String {
    format!("{}Volume", logical_id(member.as_str()))
}

impl Stack<'_> {
    pub(super) async fn add_volumes(&self, template: &mut Template) -> Result {
        let uid = &self.first_manager.boot.uid;
        for member in self
            .spec
            .managers()
            .iter()
            .filter_map(|it| self.spec.members.get(it))
        {
            let (address, Some(fields)) = (&member.address, &member.volume) else {
                continue;
            };
            let token = Token::of_volume(uid, address, Generation(0));
            let (owner, request) =
                OwnershipTags::of_volume(uid, address, Generation(0), fields, &token);
            let labels = labels::from_ownership(&owner, &request);
            let volume = json!({
                "AvailabilityZone": self.placement(&member.machine.properties, member.ip).await?.zone,
                "Size": gib(fields, "size"),
                "VolumeType": text(fields, "type").unwrap_or("gp3"),
                "Iops": int(fields, "iops"),
                "Throughput": int(fields, "throughput"),
                "Encrypted": fields.get("encrypted") != Some(&Field::Bool(false)),
                "KmsKeyId": text(fields, "kms_key"),
                "Tags": tag_list(&tags::from_labels(&self.spec.cluster, address, &labels)),
            });
            template
                .add(&volume_id(address), "AWS::EC2::Volume", volume)?
                .after([PROFILE])
                .retain_once_complete();
        }
        Ok(())
    }

    pub(super) async fn add_first_manager(&self, template: &mut Template) -> Result {
        let request = MachineRequest {
            content: UNKNOWN_CONTENT.into(),
            ..self.first_manager.clone()
        };
        let (cluster, uid, address) = (&self.spec.cluster, &request.boot.uid, &request.address);
        let fields = &request.machine.properties;

        // Only a launch template tags the interface, and the operator may change none without tags.
        let mut parts = vec![("volume", tags::of_part(cluster, address))];
        if !fields.contains_key("interface") {
            parts.push((
                "network-interface",
                tags::of_listed_part(cluster, uid, address),
            ));
        }
        let parts = parts
            .iter()
            .map(|(kind, tags)| json!({ "ResourceType": kind, "Tags": tag_list(tags) }));
        let data =
            json!({ "LaunchTemplateData": { "TagSpecifications": Value::from_iter(parts) } });
        template.add(LAUNCH_TEMPLATE, "AWS::EC2::LaunchTemplate", data)?;

        let instance = json!({
            "LaunchTemplate": {
                "LaunchTemplateId": reference(LAUNCH_TEMPLATE),
                "Version": attribute(LAUNCH_TEMPLATE, "LatestVersionNumber"),
            },
            "ImageId": self.field_of_machine("image"),
            "InstanceType": self.field_of_machine("type"),
            "KeyName": self.field_of_machine("key"),
            "IamInstanceProfile": reference(PROFILE),
            "InstanceInitiatedShutdownBehavior": "stop",
            "MetadataOptions": {
                "HttpEndpoint": "enabled",
                "HttpTokens": "required",
                "HttpPutResponseHopLimit": int(fields, "metadata_hops").unwrap_or(HOP_LIMIT),
            },
            "PlacementGroupName": text(fields, "placement_group"),
            "BlockDeviceMappings": self.root_disk().await?,
            "NetworkInterfaces": [self.interface().await?],
            "UserData": { "Fn::Base64": self.user_data()? },
            "Tags": tag_list(&tags::of_machine(cluster, uid, &request)),
        });
        // The teardown ends both. CloudFormation would wait for a mounted volume to detach, which
        // may be that of a later machine by then.
        template
            .add(INSTANCE, "AWS::EC2::Instance", instance)?
            .after([TEARDOWN])
            .retain();
        let attachment = json!({
            "Device": volumes::DEVICE,
            "InstanceId": reference(INSTANCE),
            "VolumeId": reference(&volume_id(address)),
        });
        template
            .add(ATTACHMENT, "AWS::EC2::VolumeAttachment", attachment)?
            .retain();

        // The first manager's own limit begins after its boot, and ends with a reason.
        let timeout = (time_limit(self.spec) * 3 / 2)
            .min(MAX_WAIT)
            .as_secs()
            .to_string();
        template.add(
            HANDLE,
            "AWS::CloudFormation::WaitConditionHandle",
            json!({}),
        )?;
        let condition = json!({ "Handle": reference(HANDLE), "Timeout": timeout });
        template
            .add(
                "SwarmFormed",
                "AWS::CloudFormation::WaitCondition",
                condition,
            )?
            .after([ATTACHMENT]);
        Ok(())
    }

    /// Returns a field of the first manager's machine: a reference to its parameter, or the value.
    fn field_of_machine(&self, field: &str) -> Option<Value> {
        let mut parameters = self.parameters.iter();
        match parameters.find(|it| it.sets_first_manager(self.graph, field)) {
            Some(parameter) => Some(reference(&parameter.id)),
            None => text(&self.first_manager.machine.properties, field).map(Value::from),
        }
    }

    async fn root_disk(&self) -> Result<Option<Value>> {
        let fields = &self.first_manager.machine.properties;
        let Some(image) = text(fields, "image").filter(|_| has_root_disk(fields)) else {
            return Ok(None);
        };
        let device = self.account.connection().await.root_device(image).await;
        let key = text(fields, "disk_key");
        Ok(Some(json!([{
            "DeviceName": device.map_err(|error| TemplateError::Ec2("the root device of the managers' image", error))?,
            "Ebs": {
                "VolumeSize": gib(fields, "disk"),
                "VolumeType": text(fields, "disk_type"),
                "Encrypted": key.map(|_| true),
                "KmsKeyId": key,
                "DeleteOnTermination": true,
            },
        }])))
    }

    /// Returns the declared network interface, or a new one.
    async fn interface(&self) -> Result<Value> {
        let (fields, ip) = (
            &self.first_manager.machine.properties,
            self.first_manager.ip,
        );
        if let Some(declared) = fields.get("interface") {
            return Ok(json!({ "DeviceIndex": "0", "NetworkInterfaceId": id_in(declared) }));
        }
        let placement = self.placement(fields, ip).await?;
        Ok(json!({
            "DeviceIndex": "0",
            "SubnetId": placement.subnet,
            "GroupSet": Value::from_iter(security_groups(fields).map(id_in)),
            "PrivateIpAddress": ip,
            "AssociatePublicIpAddress": of_network(fields, "public_ips") != Some(&Field::Bool(false)),
            "Ipv6AddressCount": placement.has_ipv6.then_some(1),
            "DeleteOnTermination": true,
        }))
    }

    /// Returns the usual user data of a first manager, which also writes the file [`STACK`].
    fn user_data(&self) -> Result<Value> {
        let request = self.first_manager;
        let size = self
            .spec
            .volume(&request.address)
            .and_then(|volume| gib(volume.properties, "size"));
        let disk = BootDisk {
            serial: String::new(),
            device: Some(volumes::DEVICE.to_owned()),
            bytes: size.map(|gib| u64::from(gib) * volumes::GIB),
            is_new: true,
        };
        let setup = request
            .machine
            .properties
            .get("setup")
            .and_then(Field::as_script);
        let setup = setup
            .map(|script| script.resolve(&|_| None))
            .transpose()
            .map_err(TemplateError::Setup)?;
        // The origins of values have paths of the exporting computer, and would take half of the room.
        let graph = Graph {
            provenance: [].into(),
            ..self.graph.clone()
        };
        let user_data = UserData {
            boot: &BootDocument {
                disk: Some(disk),
                ..request.boot.clone()
            },
            managers: &[],
            program: self.program,
            setup: setup.as_ref(),
            ssh_port: kit_provider::own_ssh_port(&request.machine.properties),
            revision: Some(&graph.to_canonical_bytes()),
        };

        let record = json!(StackRecord {
            uid: "${KitUid}".into(),
            serial: "${KitSerial}".to_owned(),
            signal_url: format!("${{{HANDLE}}}"),
            bindings: self
                .parameters
                .iter()
                .map(|it| it.binding.clone())
                .collect(),
        });
        let values =
            String::from_iter(self.parameters.iter().map(|it| format!("${{{}}}\n", it.id)));
        let file =
            format!("kit_file \"$KIT_DIR/{STACK}\" <<'{END}'\n{record}\n{values}{END}\n{ON_EXIT}");
        let serial = join(split("-", reference(&volume_id(&request.address))));
        let room = file.len()
            + 2 * UNKNOWN_UID.len()
            + MAX_URL_BYTES
            + self.parameters.len() * MAX_VALUE_BYTES;
        let mut script = user_data.render(MAX_USER_DATA_BYTES.saturating_sub(room))?;
        if !script.is_ascii() {
            // A tool that changes the template's encoding would break the revision's hash. With less
            // room, the files are compressed and encoded.
            script = user_data.render(script.len() - 1)?;
        }
        // `${!` is how `Fn::Sub` writes the `${` of a shell.
        let script = script.trim_end_matches(START).replace("${", "${!") + &file + START;
        Ok(json!({ "Fn::Sub": [script, { "KitUid": cluster_uid(), "KitSerial": serial }] }))
    }
}
