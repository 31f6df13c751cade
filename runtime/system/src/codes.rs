//! The codes of the runtime's errors, each with its page.

/// A code, its title and its page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorPage {
    /// The stable code.
    pub code: &'static str,
    /// Short title.
    pub title: &'static str,
    /// Page with the explanation and possible fixes.
    pub page: &'static str,
}

macro_rules! codes {
    ($($name:ident = $code:literal, $title:literal;)*) => {
        $(#[doc = $title] pub const $name: &str = $code;)*

        /// The codes of the runtime, in order.
        pub const CODES: &[ErrorPage] = &[
            $(ErrorPage { code: $code, title: $title, page: include_str!(concat!("../codes/", $code, ".md")) },)*
        ];
    };
}

codes! {
    NO_CLUSTER = "KIT8001", "no cluster found";
    MANY_CLUSTERS = "KIT8002", "several clusters found";
    PROVIDER_NOT_SERVED = "KIT8003", "provider not supported";
    PROVIDER_FAILED = "KIT8004", "a request to the provider failed";
    NO_MANAGER_ANSWERS = "KIT8005", "no manager answers";
    BASE_MOVED = "KIT8006", "the committed revision changed";
    CHANGE_REFUSED = "KIT8007", "the change was refused";
    COMMIT_UNKNOWN = "KIT8008", "the result of the commit is unknown";
    NOT_FORMED = "KIT8009", "the cluster is not created yet";
    NOT_CONVERGED = "KIT8010", "the cluster is not up to date";
    NOT_NAMED = "KIT8011", "the cluster's name or a volume ID does not match";
    MANAGERS_RUN = "KIT8012", "managers are running: no recovery needed";
    RUNS_ELSEWHERE = "KIT8013", "this member's controller is already running";
    NO_SUCH_MEMBER = "KIT8014", "unknown member, node or resource";
    NOT_CONFIRMED = "KIT8015", "not confirmed";
    NO_SUCH_REVISION = "KIT8016", "revision not found";
    STATE_UNREADABLE = "KIT8017", "a file of kitc cannot be read or written";
    CANNOT_APPLY = "KIT8018", "this cluster cannot be applied";
    SIM_REFUSED = "KIT8019", "the simulated cloud refused the request";
    DESTROYED = "KIT8020", "the cluster was destroyed; its volumes are kept";
    NOT_ALL_SEEN = "KIT8022", "the provider does not show the whole cluster";
    BEGUN_IN_PART = "KIT8023", "only a part of the cluster was created";
    CANNOT_ADOPT = "KIT8024", "a Swarm cannot be adopted";
    EXPIRED = "KIT8025", "the managers' certificates expired";
    NOT_UPGRADED = "KIT8026", "kitc was not upgraded on a manager";
    HOST_REFUSED = "KIT8027", "a host cannot be set up";
    MANAGERS_LOST = "KIT8028", "too few managers are left for a quorum";
    NAME_IN_USE = "KIT8029", "the name belongs to another cluster";
    NOT_REACHABLE = "KIT8030", "cannot connect to the manager";
    NOT_A_MANAGER = "KIT8031", "this Docker Engine is not a manager of a cluster";
    NO_IMAGE = "KIT8032", "image not available";
    BAD_BOOT_DOCUMENT = "KIT8040", "the boot document cannot be used";
    NO_VOLUME = "KIT8041", "the machine's volume is not available";
    WRONG_VOLUME = "KIT8042", "the volume does not belong to this machine";
    ENGINE_STAYS_OFF = "KIT8043", "the node cannot use its old Swarm state";
    ENGINE_NOT_STARTED = "KIT8044", "Docker does not run correctly on the machine";
    REPLICA_NOT_STARTED = "KIT8045", "the machine's controller does not start";
    NOT_IN_SWARM = "KIT8046", "the machine cannot join the Swarm";
    TICKET_REFUSED = "KIT8047", "join ticket refused";
    SETUP_FAILED = "KIT8048", "setup script failed";
    DATA_NOT_ON_VOLUME = "KIT8049", "Docker's data is not on the member's volume";
    NO_GOOD_BACKUP = "KIT8052", "data has no recent good backup";
    DATA_NOT_RESTORED = "KIT8053", "the data was not restored";
    BACKUP_FAILED = "KIT8055", "the backup was not taken";
    BAD_BACKUP = "KIT8056", "the backup cannot be used";
    RESTORE_REFUSED = "KIT8057", "the restore would discard something newer";
    DRIFT = "KIT8058", "a setting differs from the file";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_page_has_its_code_title_and_text() {
        for info in CODES {
            let heading = format!("# {}: {}\n", info.code, info.title);
            assert!(
                info.page.starts_with(&heading),
                "the page of {} does not begin with {heading:?}",
                info.code
            );
            assert!(
                info.page.len() > heading.len() + 80,
                "the page of {} says nothing",
                info.code
            );
        }
        assert!(CODES.windows(2).all(|pair| pair[0].code < pair[1].code));
    }
}
