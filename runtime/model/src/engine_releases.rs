//! Releases of Docker Engine, and the table of their defects that concern a Swarm under Kit.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Release of Docker Engine: major, minor and patch number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EngineVersion(pub u16, pub u16, pub u16);

/// Number that means the newest release of a series.
const NEWEST: u16 = u16::MAX;

/// First series without a bad release in [`ENGINE_DEFECTS`].
pub const RECOMMENDED_ENGINE: &str = "29.7";

impl EngineVersion {
    /// Reads the version of an engine or a package, such as `26.1.5+dfsg1` or
    /// `5:29.7.2-1~debian.13~trixie`. A series such as `29.7` means its newest release. `None` for
    /// other texts, such as `dev`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.split_once(':').map_or(text, |(_epoch, rest)| rest);
        let mut numbers = text.split(['-', '+', '~']).next()?.split('.');
        let mut next = || numbers.next().map_or(Some(NEWEST), |it| it.parse().ok());
        Some(Self(next()?, next()?, next()?))
    }

    /// True if it begins with the numbers of `series`, such as `29.7`.
    #[must_use]
    pub fn is_in(self, series: &str) -> bool {
        let mut own = [self.0, self.1, self.2].into_iter();
        series.split('.').all(|it| it.parse().ok() == own.next())
    }
}

impl std::fmt::Display for EngineVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            Self(major, NEWEST, _) => write!(f, "{major}"),
            Self(major, minor, NEWEST) => write!(f, "{major}.{minor}"),
            Self(major, minor, patch) => write!(f, "{major}.{minor}.{patch}"),
        }
    }
}

/// Known defect of some releases.
#[derive(Debug, PartialEq, Eq)]
pub struct EngineDefect {
    /// Each range ends with the release that has the correction.
    releases: &'static [Range<EngineVersion>],
    pub kind: DefectKind,
    /// The failure, as a sentence without its full stop.
    pub effect: &'static str,
    /// Issue, commit or release notes with the evidence.
    pub source: &'static str,
}

/// Reaction of Kit to a defect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefectKind {
    /// Plan and status warn about each such node.
    BadRelease,
    /// They warn if the cluster has nodes with and without it.
    BadMixture,
    /// Kit has a precaution, which applies only while a node may have the defect.
    Workaround,
}

/// The defect behind [`crate::DrainHazard::FinishedJob`].
pub const FINISHED_JOBS: EngineDefect = EngineDefect {
    releases: &[EngineVersion(0, 0, 0)..EngineVersion(29, 6, 0)],
    kind: DefectKind::Workaround,
    effect: "finished jobs count their reservations, and may run again",
    source: "release notes of 29.6.0",
};

/// All known defects. `docs/docker-engine.md` lists them for users.
pub const ENGINE_DEFECTS: &[EngineDefect] = &[
    EngineDefect {
        releases: &[EngineVersion(29, 0, 0)..EngineVersion(29, 5, 0)],
        kind: DefectKind::BadRelease,
        effect: "the leader fails when it sends a new manager a Raft snapshot over 4MiB",
        source: "moby/moby#52441",
    },
    EngineDefect {
        releases: &[EngineVersion(29, 0, 0)..EngineVersion(29, 3, 0)],
        kind: DefectKind::BadRelease,
        effect: "a reload, as in Kit's takeover or boot of a host, corrupts `dns` of daemon.json",
        source: "moby/moby#52060",
    },
    EngineDefect {
        releases: &[
            EngineVersion(28, 2, 2)..EngineVersion(28, 3, 0),
            EngineVersion(29, 0, 0)..EngineVersion(29, 2, 1),
        ],
        kind: DefectKind::BadMixture,
        effect: "encrypted overlay networks pass no traffic to other releases",
        source: "moby/moby#51951",
    },
    EngineDefect {
        releases: &[EngineVersion(29, 0, 0)..EngineVersion(29, 1, 5)],
        kind: DefectKind::BadRelease,
        effect: "connections through the routing mesh end when a task begins to stop",
        source: "moby/moby#51843",
    },
    EngineDefect {
        releases: &[EngineVersion(29, 6, 0)..EngineVersion(29, 7, 0)],
        kind: DefectKind::BadRelease,
        effect: "a refused registry login can reject a task whose image is on the node",
        source: "moby/moby@898a7d799e",
    },
    FINISHED_JOBS,
];

impl EngineDefect {
    /// True if this release has the defect.
    #[must_use]
    pub fn affects(&self, version: EngineVersion) -> bool {
        self.releases.iter().any(|range| range.contains(&version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_engines_and_packages_are_read() {
        let read = |text| EngineVersion::parse(text).map(|it| it.to_string());
        assert_eq!(read("5:29.7.2-1~debian.13~trixie").unwrap(), "29.7.2");
        assert_eq!(read("5:20.10.9~3-0~debian-buster").unwrap(), "20.10.9");
        assert_eq!(read("26.1.5+dfsg1").unwrap(), "26.1.5");
        assert_eq!(read("29.7").unwrap(), "29.7");
        assert_eq!([read("dev"), read(""), read("99999.1")], [None, None, None]);
    }

    #[test]
    fn series_compares_whole_numbers() {
        let is_in = |series| EngineVersion(29, 10, 2).is_in(series);
        assert_eq!(["29", "29.10", "29.10.2"].map(is_in), [true; 3]);
        assert_eq!(["2", "29.1", "29.10.2.1"].map(is_in), [false; 3]);
    }

    #[test]
    fn guide_lists_each_defect_and_the_recommended_series_has_none() {
        let page = include_str!("../../../docs/docker-engine.md");
        let first = EngineVersion::parse(&format!("{RECOMMENDED_ENGINE}.0")).unwrap();
        for defect in ENGINE_DEFECTS {
            let row = format!("| {} | {} |", defect.effect, defect.source);
            assert!(page.contains(&row), "{row}");
            assert!(!defect.affects(first));
        }
    }
}
