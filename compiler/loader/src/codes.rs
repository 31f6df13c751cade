//! Error codes of this crate, each with a page for `kitc explain`.

// All codes are registered, even if their feature is not enabled.
#![cfg_attr(not(feature = "fetch"), allow(dead_code))]

kit_lang::declare_codes! {
    /// Error codes of the loader, sorted.
    CODES;

    pub(crate) const {
        TESTED_FILE_MISSING = "KIT0021", "tested file not found";
        NOT_A_TEST = "KIT0022", "test file contains something other than tests";

        INVALID_PATH = "KIT1101", "invalid module path";
        MODULE_MISSING = "KIT1102", "module file not found";
        NOT_A_FILE = "KIT1103", "module is not a regular file";
        UNREADABLE = "KIT1104", "module cannot be read";
        TOO_MANY_MODULES = "KIT1105", "too many modules";
        NOT_LOCKED = "KIT1106", "remote module is not locked";
        LOCK_MISMATCH = "KIT1107", "module does not match kit.lock";
        INVALID_LOCK = "KIT1108", "lock file cannot be read";
        DOWNLOAD_FAILED = "KIT1109", "module cannot be downloaded";
        FILE_UNREADABLE = "KIT1110", "file of the repository cannot be read";

        NO_CLUSTER_FILE = "KIT6025", "parameter file names no cluster file";
    }
}
