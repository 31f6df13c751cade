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

/// True if this program needs no libraries, which the empty image lacks.
const IS_STATIC: bool = cfg!(target_feature = "crt-static");

impl Engine {
    /// Runs `program --version` in a container, and removes that with its image.
    ///
    /// # Errors
    /// If Docker does not start it, or it fails.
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
        let end = self
            .send_json(&format!("/containers/{name}/wait"), Some(&json!({})))
            .await;
        // Docker reports a start if runc reaches the program's `execve`, which a profile of AppArmor
        // or seccomp may still refuse.
        match end.ok().and_then(|it| it["StatusCode"].as_i64()) {
            Some(code) if code != 0 && IS_STATIC => Err(EngineError::Refused {
                status: 500,
                message: format!("a container ends at its start, with exit code {code}"),
            }),
            _ => Ok(()),
        }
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

#[cfg(all(test, target_feature = "crt-static"))]
mod tests {
    use crate::engine::tests::{FakeEngine, reply};

    #[tokio::test]
    async fn container_that_ends_with_an_error_fails_the_probe() {
        let error_of = async |code: u8| {
            let end = format!(r#"{{"StatusCode": {code}}}"#);
            let fake = FakeEngine::with_replies(vec![reply("{}"), reply(""), reply(&end)]);
            let result = fake.engine.start_probe("probe", "/kitc".as_ref()).await;
            result.err().map(|error| error.to_string())
        };
        assert_eq!(error_of(0).await, None);
        assert!(error_of(159).await.unwrap().ends_with("exit code 159"));
    }
}
