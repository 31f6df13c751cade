// Tests the grammar with VS Code's own engine: every part of the examples has a scope, and each part of the syntax the one in
// scopes/syntax.txt. KIT_UPDATE=1 updates that file.

import assert from "node:assert/strict";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const require = createRequire(import.meta.url);
const oniguruma = require("vscode-oniguruma");
const textmate = require("vscode-textmate");

const here = dirname(fileURLToPath(import.meta.url));
const root = join(here, "../../..");
const grammarFile = join(here, "../syntaxes/kit.tmLanguage.json");

// The embedded grammars, as included in VS Code.
const others = {
  "source.shell": require.resolve("tm-grammars/grammars/shellscript.json"),
  "source.json": require.resolve("tm-grammars/grammars/json.json"),
};

async function grammars() {
  const wasm = readFileSync(require.resolve("vscode-oniguruma/release/onig.wasm"));
  await oniguruma.loadWASM(wasm.buffer.slice(wasm.byteOffset, wasm.byteOffset + wasm.byteLength));
  return new textmate.Registry({
    onigLib: Promise.resolve({
      createOnigScanner: (patterns) => new oniguruma.OnigScanner(patterns),
      createOnigString: (text) => new oniguruma.OnigString(text),
    }),
    loadGrammar: async (scope) => {
      const file = { "source.kit": grammarFile, ...others }[scope];
      return file ? textmate.parseRawGrammar(readFileSync(file, "utf8"), file) : null;
    },
  });
}

const registry = await grammars();
const kit = await registry.loadGrammar("source.kit");

/** The tokens of a text with their scopes, except the root scope. */
function tokens(text) {
  const found = [];
  let state = textmate.INITIAL;
  for (const line of text.split("\n")) {
    const parsed = kit.tokenizeLine(line, state);
    state = parsed.ruleStack;
    for (const token of parsed.tokens) {
      const part = line.slice(token.startIndex, token.endIndex);
      if (part.trim() !== "") {
        found.push({ part: part.trim(), scopes: token.scopes.slice(1) });
      }
    }
    found.push({ part: "", scopes: [] });
  }
  return found;
}

const shown = (text) =>
  tokens(text)
    .map(({ part, scopes }) => (part === "" ? "" : `${part}  ⟵  ${scopes.join(" ") || "(none)"}`))
    .join("\n")
    .replace(/\n{3,}/g, "\n\n")
    .trim() + "\n";

const syntax = join(root, "lang/tests/syntax.kit");
const files = [
  ...readdirSync(join(root, "examples")).filter((name) => name.endsWith(".kit")).map((name) => join(root, "examples", name)),
  join(root, "examples/team/lib/shop.kit"),
  syntax,
];

test("scopes of the complete syntax", () => {
  const golden = join(here, "scopes/syntax.txt");
  const found = shown(readFileSync(syntax, "utf8"));
  if (process.env.KIT_UPDATE) {
    writeFileSync(golden, found);
  }
  assert.equal(found, readFileSync(golden, "utf8"));
});

test("every token of a valid file has a valid scope", () => {
  for (const file of files) {
    for (const { part, scopes } of tokens(readFileSync(file, "utf8"))) {
      if (part !== "") {
        assert.ok(scopes.length > 0, `${basename(file)}: ${part}`);
        assert.ok(!scopes.some((scope) => scope.startsWith("invalid")), `${basename(file)}: ${part} is ${scopes}`);
      }
    }
  }
});

/** The innermost scope of a token. */
function scopeOf(text, part) {
  const found = tokens(text).find((token) => token.part === part);
  assert.ok(found, `${part} is not a token in ${text}`);
  return found.scopes.at(-1) ?? "";
}

test("scopes of member name, IP and volume", () => {
  const text = "group g: swarm.Manager {\n  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }\n}";
  assert.match(scopeOf(text, "m1"), /^entity\.name\.function\.member/);
  assert.match(scopeOf(text, "ip"), /^entity\.name\.tag\.css\.identity/);
  assert.match(scopeOf(text, "volume"), /^entity\.name\.tag\.css\.identity/);
  assert.match(scopeOf(text, "10.0.0.1"), /^string\.regexp\.ip/);
  assert.match(scopeOf(text, "GiB"), /^keyword\.other\.unit/);
  assert.match(scopeOf(text, "size"), /^variable\.other\.property/);
});

// Tokens and their kinds.
const KINDS = {
  "##": "documentation",
  group: "declaration keyword",
  then: "expression keyword",
  Manager: "type",
  m1: "member",
  machine: "field",
  node: "name",
  ip: "identity field",
  "10.0.0.1": "address",
  20: "number",
  '"a"': "string",
};

for (const name of ["dark-plus", "light-plus"]) {
  test(`each kind of token has its own colour in ${name}`, () => {
    const theme = JSON.parse(readFileSync(require.resolve(`tm-themes/themes/${name}.json`), "utf8"));
    registry.setTheme({ name, settings: [{ settings: { foreground: "#808182", background: "#000000" } }, ...theme.tokenColors] });
    const text = `## Managers.
group g: swarm.Manager {
  machine = node
  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }
  label = if big then "a" else none
}`;
    const colors = colorsOf(text);
    const kinds = new Map();
    for (const [part, kind] of Object.entries(KINDS)) {
      const color = colors.find((token) => token.part.startsWith(part))?.color;
      assert.ok(color, `${part} is not a token`);
      assert.ok(!kinds.has(color), `${kind} and ${kinds.get(color)} have the same colour`);
      kinds.set(color, kind);
    }
    const color = (part) => colors.find((token) => token.part === part)?.color;
    assert.equal(color("volume"), color("ip"), "ip and volume have different colours");
  });
}

/** The tokens of a text with their colours in the current theme. */
function colorsOf(text) {
  const map = registry.getColorMap();
  let state = textmate.INITIAL;
  return text.split("\n").flatMap((line) => {
    const parsed = kit.tokenizeLine2(line, state);
    state = parsed.ruleStack;
    const found = [];
    for (let at = 0; at < parsed.tokens.length; at += 2) {
      const part = line.slice(parsed.tokens[at], parsed.tokens[at + 2] ?? line.length).trim();
      // The bits of the token metadata that contain the foreground colour.
      found.push({ part, color: map[(parsed.tokens[at + 1] >>> 15) & 0b1_1111_1111] });
    }
    return found;
  });
}

test("a keyword can be a field name", () => {
  for (const word of ["type", "then", "for", "match", "where", "true", "require", "member"]) {
    assert.match(scopeOf(`let a = { ${word} = b }`, word), /^variable\.other\.property/, word);
    assert.match(scopeOf(`param a: { ${word}: int }`, word), /^variable\.other\.property/, word);
  }
});

test("an unclosed string ends with its line", () => {
  assert.match(scopeOf('let a = "open\nlet b = 1', "b"), /^variable\.other\.constant\.definition/);
  assert.match(scopeOf('let a = "${open\nlet b = 1', "b"), /^variable\.other\.constant\.definition/);
});

test("incomplete shell code ends with the script", () => {
  const text = "let a = sh\"\"\"\n  echo 'open\n\"\"\" with { A = 1 }\nlet b = 1";
  assert.match(scopeOf(text, "b"), /^variable\.other\.constant\.definition/);
  assert.match(scopeOf(text, "with"), /^keyword\.control/);
  assert.match(scopeOf('let a = sh"""echo "$A"""" with { A = 1 }', "with"), /^keyword\.control/);
});

test("scripts are shell code with embedded JSON", () => {
  const text = 'let a = sh"""\ncat > /etc/x <<JSON\n{ "a": 77 }\nJSON\ntrue done\n""" with { A = 1 }';
  const scopes = (part) => tokens(text).find((token) => token.part === part)?.scopes ?? [];
  assert.ok(scopes("77").includes("meta.embedded.block.json"), scopes("77").join(" "));
  assert.ok(!scopes("done").includes("meta.embedded.block.json"), scopes("done").join(" "));
  assert.ok(scopes("done").includes("meta.embedded.block.shell"), scopes("done").join(" "));
});

test("invalid numbers and escapes are marked", () => {
  assert.match(scopeOf("let a = 20GB", "20GB"), /^invalid/);
  assert.match(scopeOf('let a = "\\q"', "\\q"), /^invalid/);
});
