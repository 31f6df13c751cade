//! Docker's store of images and containers, across changes of its version.
//!
//! A new Docker 29 uses containerd's store. An earlier version starts with an empty `overlay2`
//! instead, which Docker 29 then prefers. So the volume records containerd's store, and the
//! configuration names it. `overlay2` needs no setting: each version keeps it.

use std::path::PathBuf;

use kit_system::atomic_file;
use serde_json::{Value, json};

use super::BootPaths;
use super::engine_config::Settings;
use crate::error::{BootError, ErrorKind, ResultExt as _};
use crate::units::SYSTEMD;

/// File in Docker's data directory that exists once Docker has used containerd's store.
const RECORD: &str = "kit/containerd-store";

const FEATURE: &str = "containerd-snapshotter";

/// Settings and options of dockerd with which administrators choose the store.
const OWN_CHOICES: [&str; 2] = ["storage-driver", "userns-remap"];

/// The store on this machine.
pub(crate) struct ImageStore<'a>(pub(crate) &'a BootPaths);

impl ImageStore<'_> {
    fn record(&self) -> PathBuf {
        self.0.state.join(RECORD)
    }

    /// Records the store of the running Docker. Returns true if that hides the recorded one, and
    /// no operator has asked for the change.
    pub(crate) async fn observe(&self, has_containerd_store: bool) -> bool {
        // After an error, the next report of the facts tries again.
        match (self.record().exists(), has_containerd_store) {
            (false, true) => drop(std::fs::write(self.record(), "")),
            (true, false) if self.is_chosen().await => drop(atomic_file::remove(&self.record())),
            (true, false) => return true,
            (true, true) | (false, false) => {}
        }
        false
    }

    /// Names the recorded store in Docker's configuration.
    pub(super) async fn configure(&self) -> Result<(), BootError> {
        if self.record().exists() && !self.is_chosen().await {
            let edited = self.0.engine_config().edit(|it| Ok(add_feature(it)));
            edited.context(ErrorKind::EngineNotStarted, self.0.engine_config.display())?;
        }
        Ok(())
    }

    /// True if the administrators decide about the store. Docker also refuses `features` in its
    /// file together with the option `--feature`.
    async fn is_chosen(&self) -> bool {
        let settings = Value::from(self.0.engine_config().settings().unwrap_or_default());
        let command = SYSTEMD.show("ExecStart", "docker.service").await;
        let command = command.unwrap_or_default();
        let is_set = |name: &&str| !settings[name].is_null() || command.contains(name);
        settings["features"][FEATURE] == false
            || command.contains("--feature")
            || OWN_CHOICES.iter().any(is_set)
    }
}

/// Returns false if the settings stay the same.
fn add_feature(settings: &mut Settings) -> bool {
    let features = settings.entry("features").or_insert(json!({}));
    let features = features.as_object_mut();
    features.is_some_and(|it| it.insert(FEATURE.to_owned(), true.into()).is_none())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the configuration after a Docker with this store has run, and whether a Docker with
    /// `overlay2` then hides images.
    async fn after(has_containerd_store: bool, config: &Value) -> (Value, bool) {
        let directory = tempfile::tempdir().unwrap();
        let paths = BootPaths::in_directory(directory.path());
        fs::create_dir_all(paths.state.join("kit")).unwrap();
        fs::write(&paths.engine_config, config.to_string()).unwrap();
        let store = ImageStore(&paths);
        assert!(!store.observe(has_containerd_store).await);
        store.configure().await.unwrap();
        let settings = paths.engine_config().settings().unwrap();
        (settings.into(), store.observe(false).await)
    }

    #[tokio::test]
    async fn store_of_containerd_is_named_and_its_loss_is_noticed() {
        let config = json!({ "features": { "cdi": true } });
        let named = json!({ "features": { "cdi": true, FEATURE: true } });
        assert_eq!(after(true, &config).await, (named, true));
        assert_eq!(after(false, &config).await, (config, false));
    }

    #[tokio::test]
    async fn store_that_the_administrators_chose_stays() {
        for config in [
            json!({ "features": { FEATURE: false } }),
            json!({ "storage-driver": "overlay2" }),
        ] {
            assert_eq!(after(true, &config).await, (config, false));
        }
    }
}
