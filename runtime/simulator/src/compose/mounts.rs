//! The `volumes` of a service in a Compose file.

use std::collections::BTreeMap;

use kit_model::{Mount, MountKind};
use serde_json::Value;

use super::{ServiceError, is_true, wrong};

/// Returns the mounts in order of their target. A later entry for a target replaces an earlier one.
/// `volumes` are those of the stack, whose names start with `prefix`. Relative paths stay relative.
pub(super) fn mounts_of(
    entries: &[Value],
    prefix: &str,
    volumes: &Value,
) -> Result<Vec<Mount>, ServiceError> {
    let parse =
        |entry| Value::as_str(entry).map_or_else(|| from_long_syntax(entry), from_short_syntax);
    let by_target: BTreeMap<&str, Mount> = entries.iter().map(parse).collect::<Result<_, _>>()?;
    let complete = |mount: Mount| {
        if mount.kind != MountKind::Volume || mount.source.is_empty() {
            return mount;
        }
        let definition = &volumes[&mount.source];
        with_definition(mount, prefix, definition)
    };
    Ok(by_target.into_values().map(complete).collect())
}

fn from_short_syntax(entry: &str) -> Result<(&str, Mount), ServiceError> {
    let (source, target, options) = match Vec::from_iter(entry.split(':'))[..] {
        [target] => ("", target, ""),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => return Err(wrong("a volume", entry, "[SOURCE:]TARGET[:OPTIONS]")),
    };
    let is_path = source.starts_with(['/', '.', '~']);
    let mount = Mount {
        kind: if is_path {
            MountKind::Bind
        } else {
            MountKind::Volume
        },
        source: source.to_owned(),
        is_read_only: options.split(',').any(|option| option == "ro"),
        ..Mount::default()
    };
    Ok((target, mount))
}

fn from_long_syntax(entry: &Value) -> Result<(&str, Mount), ServiceError> {
    let text = |key: &str| entry[key].as_str().unwrap_or_default();
    let kind = match text("type") {
        "volume" => MountKind::Volume,
        "bind" => MountKind::Bind,
        "tmpfs" | "npipe" | "cluster" | "image" => MountKind::Other,
        other => {
            return Err(wrong(
                "the type of a volume",
                other,
                "one such as volume, bind or tmpfs",
            ));
        }
    };
    let mount = Mount {
        kind,
        source: text("source").to_owned(),
        is_read_only: is_true(&entry["read_only"]),
        ..Mount::default()
    };
    Ok((text("target"), mount))
}

/// Adds the name and the driver of a named volume. An external one has no driver in the file, so it
/// counts as local.
fn with_definition(mount: Mount, prefix: &str, definition: &Value) -> Mount {
    let external = &definition["external"];
    let source = match definition["name"].as_str().or(external["name"].as_str()) {
        Some(name) if !name.is_empty() => name.to_owned(),
        _ if is_true(external) => mount.source,
        _ => format!("{prefix}{}", mount.source),
    };
    let options = definition["driver_opts"].as_object().into_iter().flatten();
    Mount {
        source,
        driver: definition["driver"].as_str().map(str::to_owned),
        options: options
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
            .collect(),
        ..mount
    }
}
