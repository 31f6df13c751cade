//! Codes of syntax errors, `KIT10xx`. The meaning of a code never changes.

/// Declares a constant for each code, and the list `CODES`. The page of a code is
/// `../codes/CODE.md`, relative to the calling file.
#[macro_export]
macro_rules! declare_codes {
    ($(#[$doc:meta])* CODES; $visibility:vis const { $($name:ident = $code:literal, $title:literal;)* }) => {
        $(#[doc = $title] $visibility const $name: $crate::Code = $crate::Code($code);)*

        $(#[$doc])*
        pub const CODES: &[$crate::CodeInfo] = &[$($crate::CodeInfo {
            code: $crate::Code($code),
            title: $title,
            page: include_str!(concat!("../codes/", $code, ".md")),
        },)*];
    };
}

declare_codes! {
    /// All codes of this crate in ascending order.
    CODES;

    pub const {
        NOT_UTF8 = "KIT1001", "file is not UTF-8";
        STRAY_CHARACTER = "KIT1002", "unexpected character";
        UNTERMINATED_STRING = "KIT1003", "string or script is not closed";
        BAD_ESCAPE = "KIT1004", "unknown escape sequence";
        BAD_NUMBER = "KIT1005", "invalid number or unit";
        BAD_ADDRESS = "KIT1006", "invalid IP address or network";
        HOST_BITS = "KIT1007", "network has host bits set";
        NUMBER_RANGE = "KIT1008", "number is too large";
        TOO_DEEP = "KIT1009", "nested too deeply";
        UNCLOSED = "KIT1010", "bracket is not closed";
        UNMATCHED = "KIT1011", "closing bracket without an opening bracket";
        EXPECTED_DECLARATION = "KIT1012", "expected a declaration";
        EXPECTED_VALUE = "KIT1013", "expected a value";
        EXPECTED_PART = "KIT1014", "incomplete declaration";
        EXPECTED_SEPARATOR = "KIT1015", "missing comma or new line";
        UNEXPECTED = "KIT1016", "unexpected text";
        NAME_CASE = "KIT1017", "name begins with the wrong kind of letter";
        CHAINED_COMPARISON = "KIT1018", "comparisons cannot be chained";
        MISSING_MESSAGE = "KIT1019", "condition without a message";
        MISPLACED = "KIT1020", "declaration not allowed here";
        FOREIGN_OPERATOR = "KIT1021", "unknown operator";
        TOO_LARGE = "KIT1022", "file is too large";
        MERGE_CONFLICT = "KIT1023", "unresolved merge conflict";
    }
}
