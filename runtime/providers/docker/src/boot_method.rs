//! Boot method of a machine: its image runs the user data, or `kitc` runs as the first process.

use bollard::models::{
    ContainerCreateBody, HostConfigLogConfig, ImageConfig, RestartPolicy, RestartPolicyNameEnum,
};

use bollard::query_parameters::InspectImageOptions;
use kit_system::own_program::KITC;

use crate::engine::{Engine, EngineError};

/// Time in seconds for a container's processes to end when it is stopped. Its Docker Engine gives
/// its own containers 15 s.
const STOP_GRACE_S: i64 = 30;

/// Log rotation of a machine's container.
const LOG_BOUNDS: [(&str, &str); 2] = [("max-size", "10m"), ("max-file", "3")];

/// Label of an image that runs user data itself on boot, like cloud-init, and has a `systemctl`.
/// The first process is no indication: an init does not necessarily run user data.
const USER_DATA: &str = "kit.user-data";

/// Boot method of a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BootMethod {
    /// The image runs the user data.
    Itself,
    /// `kitc` is the first process and supervises Docker, which it starts with this command.
    Supervised(Vec<String>),
}

impl BootMethod {
    fn of(config: Option<&ImageConfig>) -> Self {
        let label = config.and_then(|config| config.labels.as_ref()?.get(USER_DATA));
        if label.is_some_and(|text| text == "runs") {
            return Self::Itself;
        }
        // Without an argument, the entrypoint of `docker:dind` would open the engine on TCP.
        let mut command = config
            .and_then(|config| config.entrypoint.clone())
            .unwrap_or_default();
        command.push("dockerd".to_owned());
        Self::Supervised(command)
    }

    /// Configures a container for this boot method.
    pub(crate) fn arrange(self, body: &mut ContainerCreateBody) {
        let Self::Supervised(engine) = self else {
            return;
        };
        body.entrypoint = Some([KITC, "boot", "--supervise"].map(str::to_owned).to_vec());
        body.cmd = Some(engine);
        // The image's values are for its own first process.
        body.user = Some("0:0".to_owned());
        body.stop_signal = Some("SIGTERM".to_owned());
        body.stop_timeout = Some(STOP_GRACE_S);
        if let Some(host) = &mut body.host_config {
            // Docker's init runs first and reaps orphaned processes.
            host.init = Some(true);
            // Restart the machine with its host, and limit its log.
            host.restart_policy = Some(RestartPolicy {
                name: Some(RestartPolicyNameEnum::UNLESS_STOPPED),
                ..RestartPolicy::default()
            });
            let bounds = LOG_BOUNDS.map(|(name, value)| (name.to_owned(), value.to_owned()));
            host.log_config = Some(HostConfigLogConfig {
                typ: Some("local".to_owned()),
                config: Some(bounds.into()),
            });
        }
    }
}

impl Engine {
    /// Returns the boot method of an image, or none if the image does not exist.
    pub(crate) async fn boot_method(&self, image: &str) -> Result<Option<BootMethod>, EngineError> {
        let image = self
            .connect()
            .await?
            .inspect_image(image, None::<InspectImageOptions>)
            .await;
        Ok(self
            .found(image)?
            .map(|image| BootMethod::of(image.config.as_ref())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_label_selects_boot_method() {
        let words = |words: &[&str]| {
            Some(
                words
                    .iter()
                    .map(|word| (*word).to_owned())
                    .collect::<Vec<_>>(),
            )
        };
        let mut config = ImageConfig {
            entrypoint: words(&["dockerd-entrypoint.sh"]),
            ..ImageConfig::default()
        };
        let supervised = BootMethod::Supervised(vec![
            "dockerd-entrypoint.sh".to_owned(),
            "dockerd".to_owned(),
        ]);
        assert_eq!(BootMethod::of(Some(&config)), supervised);
        config.labels = Some([(USER_DATA.to_owned(), "no".to_owned())].into());
        assert_eq!(BootMethod::of(Some(&config)), supervised);
        config.labels = Some([(USER_DATA.to_owned(), "runs".to_owned())].into());
        assert_eq!(BootMethod::of(Some(&config)), BootMethod::Itself);
        assert_eq!(
            BootMethod::of(None),
            BootMethod::Supervised(vec!["dockerd".to_owned()])
        );
    }
}
