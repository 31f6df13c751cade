//! Keywords and their snippets.

use super::context::Wanted;

/// The keywords valid in a context, each with its snippet. An empty snippet inserts the keyword
/// alone.
pub(crate) fn of(wanted: Wanted) -> &'static [(&'static str, &'static str)] {
    match wanted {
        Wanted::Declaration => &[
            ("use", "use ${1:std/aws}"),
            ("param", "param ${1:name}: ${2:string}"),
            ("let", "let ${1:name} = $0"),
            ("type", "type ${1:Name} = $0"),
            ("fn", "fn ${1:name}(${2:n: int}): ${3:int} = $0"),
            (
                "cluster",
                "cluster {\n  name     = ${1:\"demo\"}\n  provider = ${2:sim.Provider {\\}}\n}",
            ),
            ("resource", "resource ${1:name} = $0"),
            (
                "group",
                "group ${1:name}: ${2:swarm.Worker} {\n  machine = $3\n  $0\n}",
            ),
            ("component", "component ${1:Name} {\n  $0\n}"),
            ("metadata", "metadata ${1:env} {\n  $0\n}"),
            ("require", "require ${1:condition} else \"${2:why}\""),
            ("output", "output ${1:name} = $0"),
            ("moved", "moved ${1:old} -> ${2:new}"),
            ("test", "test \"${1:name}\" {\n  require $0\n}"),
            ("for", "for ${1:x} in ${2:xs} {\n  require $0\n}"),
            ("if", "if ${1:condition} {\n  require $0\n}"),
        ],
        Wanted::Field => &[
            ("for", "for ${1:key}, ${2:value} in ${3:map} {\n  $0\n}"),
            ("if", "if ${1:condition} {\n  $0\n}"),
        ],
        Wanted::Item => &[
            (
                "member",
                "member ${1:m1} { ip = $2, volume = { size = ${3:20GiB} } }",
            ),
            ("require", "require ${1:condition} else \"${2:why}\""),
            ("for", "for ${1:n} in ${2:1..=3} {\n  $0\n}"),
            ("if", "if ${1:condition} {\n  $0\n}"),
        ],
        Wanted::Value => &[
            ("if", "if ${1:condition} then ${2:a} else ${3:b}"),
            ("match", "match ${1:value} {\n  ${2:pattern} => $0\n}"),
            ("true", ""),
            ("false", ""),
            ("none", ""),
            ("file", "file(\"$1\")"),
            ("sh", "sh\"\"\"\n  $0\n\"\"\""),
        ],
        Wanted::Type => &[
            ("bool", ""),
            ("int", ""),
            ("string", ""),
            ("ip", ""),
            ("cidr", ""),
            ("bytes", ""),
            ("duration", ""),
            ("percent", ""),
            ("script", ""),
            ("list", "list<$0>"),
            ("map", "map<$0>"),
            ("ref", "ref<$0>"),
            ("secret", "secret<$0>"),
        ],
        Wanted::Module | Wanted::Access => &[],
    }
}
