//! Error codes of the compiler. They are stable, and `kitc explain` shows a page for each.

kit_lang::declare_codes! {
    /// All codes: names (KIT2xxx), types (KIT3xxx), parameters, data sources and secrets
    /// (KIT4xxx), clusters (KIT5xxx), warnings (KIT6xxx).
    CODES;

    pub(crate) const {
        UNDEFINED = "KIT2001", "undefined name";
        DECLARED_TWICE = "KIT2002", "duplicate name";
        UNKNOWN_MODULE = "KIT2003", "unknown module";
        CYCLE = "KIT2004", "definition depends on itself";
        NOT_IN_MODULE = "KIT2005", "name not found in the module";
        SHADOWED = "KIT2006", "name hides another name";
        UNSUPPORTED = "KIT2007", "not supported here";
        STDLIB_ONLY = "KIT2008", "declaration is reserved for the standard library";
        CLUSTER_COUNT = "KIT2009", "no cluster block, or more than one";
        WRONG_PLACE = "KIT2010", "wrong kind of name";
        FUNCTION_SCOPE = "KIT2011", "function uses a parameter, resource or group";
        MODULE_CYCLE = "KIT2012", "modules use each other in a cycle";
        IN_MODULE = "KIT2013", "declaration not allowed in a module";
        MODULE_NAME = "KIT2014", "module's file name is not a valid name";
        COMPONENT_SCOPE = "KIT2015", "component uses a parameter, resource or group of its file";
        TEST_NAME = "KIT2016", "invalid name of a test";

        MISMATCH = "KIT3001", "wrong type";
        UNKNOWN_FIELD = "KIT3002", "unknown field";
        MISSING_FIELD = "KIT3003", "missing field";
        FIELD_TWICE = "KIT3004", "duplicate field or key";
        BAD_OPERANDS = "KIT3005", "operator does not support these types";
        UNKNOWN_METHOD = "KIT3006", "unknown method";
        BAD_ARGUMENTS = "KIT3007", "wrong number of arguments";
        NOT_ALLOWED = "KIT3008", "value is not one of the allowed values";
        RUNTIME_FIELD_OF_CONFIG = "KIT3009", "runtime field of a resource configuration";
        CONFIG_OR_RESOURCE = "KIT3010", "resource configuration and declared resource mixed up";
        MAY_BE_NONE = "KIT3011", "value may be none";
        MATCH_ARMS = "KIT3012", "match is incomplete or has an unreachable arm";
        ARITHMETIC = "KIT3013", "calculation has no valid result";
        REFINEMENT = "KIT3014", "value does not meet the condition of its type";
        RUNTIME_FIELD_SET = "KIT3015", "runtime field cannot be set";
        NO_ENTRY = "KIT3016", "index or key not found";
        TOO_MUCH = "KIT3017", "limit exceeded";
        SCRIPT_VALUE = "KIT3025", "value cannot be a script variable";
        SCRIPT_NAME = "KIT3026", "invalid name of a script variable";
        SCRIPT_TEXT = "KIT3027", "unsupported script";
        FILE_SYNTAX = "KIT3028", "data file cannot be parsed";

        PARAM_MISSING = "KIT4001", "missing parameter";
        PARAM_TYPE = "KIT4002", "parameter has the wrong type";
        PARAM_REFINED = "KIT4003", "parameter does not meet its condition";
        PARAM_UNKNOWN = "KIT4004", "unknown parameter";
        UNKNOWN_METADATA = "KIT4005", "unknown data source";
        NEEDED_EARLIER = "KIT4006", "value is needed before it is known";
        RUNTIME_VALUE_USED = "KIT4007", "calculation with a value known only at run time";
        METADATA_TYPE = "KIT4008", "data source has a value of the wrong type";
        TOO_MANY_ROUNDS = "KIT4009", "data sources are nested too deeply";
        INPUT_UNREADABLE = "KIT4010", "parameter file or snapshot cannot be read";
        SECRET_USED = "KIT4011", "calculation with a secret";
        SECRET_SHOWN = "KIT4012", "secret would be visible";
        SECRET_TYPE = "KIT4013", "secret must be a single value";
        SECRET_IN_SNAPSHOT = "KIT4014", "snapshot contains a secret";
        METADATA_SHAPE = "KIT4015", "invalid declaration of a data source";
        SNAPSHOT_LACKS = "KIT4016", "snapshot has no value for a data source";
        VALUE_IN_FILE = "KIT4017", "expected a declaration, found a value";
        IN_PARAMS_FILE = "KIT4018", "declaration in a parameter file";
        SECRET_EXPOSED = "KIT4019", "secret in a file that other users can read";
        NO_SECRET = "KIT4020", "parameter is not declared as a secret";
        LOCAL_DATA_SENT = "KIT4021", "request depends on local data";

        MEMBER_TWICE = "KIT5001", "duplicate member ID";
        IP_TWICE = "KIT5002", "duplicate IP address";
        REQUIRE_FAILED = "KIT5004", "requirement is not met";
        NEGATIVE_COUNT = "KIT5005", "negative count";
        POPULATION = "KIT5006", "group needs either members or a count";
        PINNED_COUNT = "KIT5007", "counted machines cannot own an IP address or a volume";
        FOREIGN_PROVIDER = "KIT5008", "resource belongs to another provider";
        BAD_NAME = "KIT5009", "invalid name of a cluster or member";
        BAD_LEADER = "KIT5010", "leader is not a group";
        NO_SUCH_ERROR = "KIT5011", "expected error did not occur";
        UNEXPLAINED = "KIT5012", "internal error: a value could not be computed";
        WRONG_MOVE = "KIT5013", "invalid `moved` declaration";

        UNUSED = "KIT6001", "unused name";
        UNUSED_MODULE = "KIT6002", "unused module";
        UNUSED_VARIABLE = "KIT6003", "unused variable";
        FIXED_CONDITION = "KIT6004", "condition is always true or always false";
        IDLE_TEST = "KIT6005", "test without a requirement";
        ADVICE = "KIT6006", "risky value";
        ONLY_TEXT = "KIT6007", "name in a string is not replaced";
        NO_REASON = "KIT6010", "allowed warning without a reason";
        NO_SUCH_WARNING = "KIT6011", "allowed code is not a warning";
        ALLOWS_NOTHING = "KIT6012", "allowed warning does not occur";
        SECRET_IN_FLAG = "KIT6020", "secret in a command-line flag";
        VARIABLE_UNUSED = "KIT6021", "environment variable is similar to a parameter";
    }
}
