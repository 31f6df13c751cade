//! `meta.sim`: data of the simulated cloud.

use kit_graph::Value;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource};

use crate::SimSettings;

/// Images of the simulated cloud, the newest last.
const IMAGES: &[&str] = &[
    "debian-12-amd64-20260105",
    "debian-12-amd64-20260302",
    "debian-13-amd64-20260302",
    "debian-12",
    "debian-13",
];

/// Data source for the simulated cloud. Its region and images do not depend on the running
/// clusters.
#[derive(Debug, Clone, Copy, Default)]
pub struct SimSource;

impl MetadataSource for SimSource {
    fn name(&self) -> &'static str {
        "sim"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let settings = match &question.provider {
            Some(provider) => SimSettings::from_provider(provider).map_err(MetadataError::new)?,
            None => SimSettings::default(),
        };
        let value = match (question.path.as_str(), question.arguments.first()) {
            ("region", _) => settings.region.as_str(),
            ("image", Some((_, Value::String(pattern)))) => {
                let Some(image) = IMAGES.iter().rfind(|name| fits(pattern, name)) else {
                    let why = format!("the simulated cloud has no image named \"{pattern}\"");
                    return Ok(MetadataAnswer::absent(why));
                };
                image
            }
            (path, _) => {
                let why = format!("unknown data source `meta.sim.{path}`");
                return Ok(MetadataAnswer::absent(why));
            }
        };
        Ok(MetadataAnswer::data(
            Value::from(value),
            "the simulated cloud",
        ))
    }
}

/// Returns true if `name` matches `pattern`. Linear, because `*` takes the first match and never
/// backtracks.
fn fits(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = parts.next().and_then(|first| name.strip_prefix(first)) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        match rest.split_once(part) {
            Some((_, after)) => rest = after,
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::fits;

    #[test]
    fn asterisk_matches_any_text() {
        for (pattern, name, expected) in [
            ("debian-12", "debian-12", true),
            ("debian-12", "debian-12-amd64", false),
            ("debian-12-*", "debian-12-amd64-1", true),
            ("*-amd64-*", "debian-12-amd64-1", true),
            ("*12*amd64", "debian-12-amd64", true),
            ("a*a", "a", false),
            ("*", "", true),
            ("", "x", false),
        ] {
            assert_eq!(fits(pattern, name), expected, "{pattern} and {name}");
        }
    }
}
