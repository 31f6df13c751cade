//! A container that proves that Docker starts one. It needs no registry: its image is empty, and its
//! program is the node's `kitc`.

use std::path::Path;
use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::{CreateImageOptions, RemoveContainerOptions, RemoveImageOptions};
use futures_util::TryStreamExt as _;
use serde_json::json;

use crate::engine::{CALL_TIMEOUT, Engine, EngineError, if_exists};

/// Label of the container.
pub(crate) const LABEL: &str = "kit.probe";

const IMAGE: &str = "kit-probe";

/// One container that Docker cannot remove must not fail all later probes, and a Docker that hangs
/// must not collect them.
const NAMES: [&str; 2] = ["kit-probe-1", "kit-probe-2"];

/// A tar archive without files.
const EMPTY_ARCHIVE: &[u8] = &[0; 1024];

/// Timeout of a step. One takes a fraction of a second, but pulls can keep a disk busy.
const STEP_TIMEOUT: Duration = Duration::from_secs(45);

impl Engine {
    /// Runs `program --version` in a container, and removes that with its image.
    ///
    /// # Errors
    /// If Docker does not start it.
    pub async fn run_probe_container(&self, program: &Path) -> Result<(), EngineError> {
        let first = self.remove_probe(NAMES[0]).await;
        let name = first.or(self.remove_probe(NAMES[1]).await)?;
        let result = self.start_probe(name, program).await;
        // After an error, the next probe removes them.
        let _ = self.remove_probe(name).await;
        let remove = async |it: Docker| {
            it.remove_image(IMAGE, None::<RemoveImageOptions>, None)
                .await
        };
        let _ = self.send_request(CALL_TIMEOUT, remove).await;
        result
    }

    /// Returns the name once it is free.
    async fn remove_probe(&self, name: &'static str) -> Result<&'static str, EngineError> {
        let options = RemoveContainerOptions {
            force: true,
            ..RemoveContainerOptions::default()
        };
        let remove = async |it: Docker| it.remove_container(name, Some(options)).await;
        if_exists(name, self.send_request(CALL_TIMEOUT, remove).await).map(|_| name)
    }

    async fn start_probe(&self, name: &str, program: &Path) -> Result<(), EngineError> {
        let container = json!({
            "Image": IMAGE,
            "Cmd": ["/kitc", "--version"],
            "User": "65534:65534",
            "Labels": { LABEL: "" },
            "HostConfig": {
                "Mounts": [{ "Type": "bind", "Source": program.to_string_lossy(), "Target": "/kitc", "ReadOnly": true }],
                // Each new interface would wake the host's network manager, and fill the kernel's log.
                "NetworkMode": "none",
                "CapDrop": ["ALL"],
                "SecurityOpt": ["label=disable"],
            },
        });
        let path = format!("/containers/create?name={name}");
        let create = || self.send_json_within(STEP_TIMEOUT, &path, Some(&container));
        if if_exists(IMAGE, create().await)?.is_none() {
            self.import_empty_image().await?;
            create().await?;
        }
        self.send_request(STEP_TIMEOUT, async |it| {
            it.start_container(name, None).await
        })
        .await?;
        // Tools that watch Docker's events would report a container that is killed.
        let _ = self
            .send_json(&format!("/containers/{name}/wait"), Some(&json!({})))
            .await;
        Ok(())
    }

    async fn import_empty_image(&self) -> Result<(), EngineError> {
        let options = CreateImageOptions {
            from_src: Some("-".to_owned()),
            repo: Some(IMAGE.to_owned()),
            ..CreateImageOptions::default()
        };
        let archive = bollard::body_full(EMPTY_ARCHIVE.into());
        let import = async |it: Docker| {
            it.create_image(Some(options), Some(archive), None)
                .try_collect::<Vec<_>>()
                .await
        };
        self.send_request(STEP_TIMEOUT, import).await.map(drop)
    }
}
