//! Documentation pages of the codes of [`crate::Condition`].

macro_rules! pages {
    ($($code:ident)*) => {
        &[$(include_str!(concat!("../codes/", stringify!($code), ".md"))),*]
    };
}

/// Each page begins with `# CODE: title`.
const PAGES: &[&str] = pages! {
    KIT7001 KIT7002 KIT7003 KIT7004 KIT7005 KIT7007 KIT7008 KIT7009 KIT7010
    KIT7011 KIT7012 KIT7013 KIT7014 KIT7015 KIT7016 KIT7018 KIT7019 KIT7020
    KIT7021 KIT7022 KIT7023 KIT7024 KIT7025 KIT7026 KIT7027 KIT7028 KIT7029 KIT7030
    KIT7031 KIT7032 KIT7033 KIT7034 KIT7035 KIT7036 KIT7037 KIT7038 KIT7039 KIT7040
    KIT7041 KIT7042 KIT7044 KIT7045 KIT7046 KIT7047 KIT7048 KIT7049 KIT7050
    KIT7054 KIT7056 KIT7057 KIT7058 KIT7059 KIT7060
    KIT7061 KIT7062 KIT7063 KIT7064 KIT7065 KIT7066 KIT7067 KIT7071 KIT7072 KIT7073
    KIT7074 KIT7081 KIT7082 KIT7083 KIT7084 KIT7091 KIT7092 KIT7093 KIT7094 KIT7095
    KIT7096 KIT7097 KIT7100 KIT7101 KIT7102 KIT7103 KIT7104 KIT7110 KIT7115
    KIT7120 KIT7121 KIT7130 KIT7131 KIT7132 KIT7133
    KIT7140 KIT7141
};

/// Returns the code, the title and the Markdown of each page, in order of code.
pub fn condition_pages() -> impl Iterator<Item = [&'static str; 3]> {
    PAGES.iter().filter_map(|page| {
        let (code, title) = page.lines().next()?.strip_prefix("# ")?.split_once(": ")?;
        Some([code, title, page])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_begin_with_code_and_title() {
        assert_eq!(condition_pages().count(), PAGES.len());
        for [code, ..] in condition_pages() {
            assert!(include_str!("codes.rs").contains(code), "{code} is no file");
        }
        assert!(condition_pages().is_sorted_by(|[one, ..], [next, ..]| one < next));
    }

    #[test]
    fn every_condition_code_has_a_page() {
        let source = include_str!("plan.rs");
        let given: Vec<&str> = source
            .split('"')
            .filter(|part| part.len() == 7 && part.starts_with("KIT7"))
            .collect();
        assert!(!given.is_empty());
        for code in given {
            assert!(
                condition_pages().any(|[known, ..]| known == code),
                "{code} has no page"
            );
        }
    }
}
