"use strict";
// Time between requests, for a visible and a hidden page. Each one asks the provider.
const EVERY_MS = 2000, HIDDEN_EVERY_MS = 15000;
// Time limit of a request: longer than the controller waits for the provider.
const PATIENCE_MS = 8000;
// Control characters, and those that change the direction of text.
const TURNS = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

const at = (id) => document.getElementById(id);
const clean = (text) => String(text).replace(TURNS, "\ufffd");
let last = null;   // The last answer and its time.
let trouble = null; // Why the last request failed.

function make(tag, name, text) {
  const one = document.createElement(tag);
  if (name) one.className = name;
  if (text !== undefined && text !== null) one.textContent = clean(text);
  return one;
}

// Text with commands between backticks.
function words(one, text) {
  clean(text).split("`").forEach((part, index) => one.append(index % 2 ? make("code", "", part) : part));
  return one;
}

function span(ms) {
  const seconds = Math.round(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 60 ? `${minutes} min ${seconds % 60} s` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

const clock = (ms) => new Date(ms).toISOString().slice(11, 23);

// Replaces the children of an element only if they differ, so that selected text stays selected.
function fill(id, parts) {
  const now = at(id).childNodes;
  if (now.length === parts.length && parts.every((part, index) => part.isEqualNode(now[index]))) return;
  at(id).replaceChildren(...parts);
}

// Problems and pending changes, one entry for each cause.
function causes({ state, controller_error }) {
  const list = state.causes.map(({ text, action_required, commands }) => {
    const entry = words(make("li", action_required ? "urgent" : "note"), action_required ? `Action required: ${text}` : text);
    for (const command of commands) entry.append(make("code", "command", command));
    return entry;
  });
  const note = (text) => list.push(make("li", "note", text));
  if (controller_error) note(controller_error);
  for (const cause of state.unreachable_causes) note(cause);
  for (const warning of state.warnings) list.push(words(make("li", "note"), `Warning: ${warning}`));
  fill("causes", list);
  at("causes").hidden = list.length === 0;
}

function nodes(state) {
  const all = ["name", "role", "status", "hostname", "ip", "public_ip", "type", "machine", "volume", "disk", "age"];
  const names = all.filter((name) => state.rows.some((row) => row[name] !== "-"));
  const table = make("table"), head = make("thead"), body = make("tbody"), titles = make("tr");
  for (const name of names) titles.append(make("th", "", name.replace("_", " ").toUpperCase()));
  head.append(titles);
  for (const node of state.rows) {
    const row = make("tr", node.ready ? "ready" : /^NotReady/.test(node.status) ? "not-ready" : /^Unknown/.test(node.status) ? "unknown" : "pending");
    for (const name of names) {
      const cell = make(name === "name" ? "th" : "td", name);
      if (name === "status") cell.append(make("span", "", node.status));
      else cell.textContent = clean(node[name]);
      if (["ip", "public_ip", "machine", "volume"].includes(name)) cell.classList.add("mono");
      if (name !== "name") cell.dataset.label = name.replace("_", " ").toUpperCase();
      row.append(cell);
    }
    body.append(row);
  }
  table.append(head, body);
  fill("nodes", state.rows.length ? [table] : [make("p", "soft", "This cluster has no nodes.")]);
  at("left-out").textContent = state.left_out ? `and ${state.left_out} more` : "";
}

// The facts that machines report. The first row is the header.
function machines({ facts: [titles, ...rows] }) {
  at("machines-section").hidden = !titles;
  if (!titles) return;
  const table = make("table"), head = table.createTHead().insertRow(), body = table.createTBody();
  head.append(...titles.map((title) => make("th", "", title)));
  for (const [name, ...cells] of rows) {
    const row = body.insertRow();
    row.append(make("th", "name", name));
    cells.forEach((text, index) => {
      row.appendChild(make("td", "", text)).dataset.label = titles[index + 1];
    });
  }
  fill("machines", [table]);
}

function timeline(events) {
  fill("events", events.slice().reverse().map((event) => {
    const line = make("li", event.level);
    const time = make("time", "", clock(event.wall_ms));
    time.dateTime = new Date(event.wall_ms).toISOString();
    const about = event.address && event.address !== event.replica ? `${event.address}: ` : "";
    const code = event.code ? ` [${event.code}]` : "";
    line.append(time, make("span", "", event.replica || "kitc"), make("span", "kind", event.kind),
      words(make("span", "what"), about + event.message + code));
    return line;
  }));
  at("no-events").hidden = events.length > 0;
}

// Why the page may not show the present state.
function doubt() {
  if (trouble && !last) return `The controller does not answer (${trouble}). The page has no data yet.`;
  if (trouble) return `Connection to the controller lost (${trouble}). This data is ${span(age())} old.`;
  if (!last) return null;
  const { answer } = last;
  if (answer.failed) return `The controller cannot reach the cluster: ${answer.failed}.${answer.state ? ` This data is ${span(age())} old.` : ""}`;
  if (answer.state && age() > answer.old_after_ms) return `This data is ${span(age())} old: the provider or the Swarm answers slowly.`;
  return null;
}

const age = () => (last.answer.state ? last.answer.state.age_ms : 0) + performance.now() - last.came;

// Colour of the page for the cluster's health.
const tone = (state) => (state.needs_attention ? "bad" : state.health === "healthy" ? "good" : "working");
const signs = { good: "✓", working: "…", bad: "✕" };

function tab(kind, text) {
  const colors = { good: "%2316793a", working: "%230b57c2", bad: "%23d03028", waiting: "%23808890" };
  const shape = kind === "bad" ? "<rect x='2' y='2' width='12' height='12' rx='2'" : "<circle cx='8' cy='8' r='6'";
  document.querySelector("link[rel=icon]").href =
    `data:image/svg+xml,<svg xmlns='http:%2F%2Fwww.w3.org/2000/svg' viewBox='0 0 16 16'>${shape} fill='${colors[kind]}'/></svg>`;
  if (document.title !== text) document.title = text;
}

// Runs each second, because ages grow without new data.
function tell() {
  const why = doubt();
  at("lost").hidden = !why;
  if (why && at("lost").textContent !== clean(why)) at("lost").textContent = clean(why);
  document.body.classList.toggle("stale", Boolean(why) && Boolean(last && last.answer.state));
  const state = last && last.answer.state;
  at("age").textContent = state ? `updated ${span(age())} ago${state.via ? ` from ${clean(state.via)}` : ""}` : "";
  const name = last ? clean(last.answer.cluster) : "Kit";
  if (why) tab("waiting", `? ${name}: ${trouble ? "connection lost" : "no data"}`);
  else if (state) tab(tone(state), `${signs[tone(state)]} ${name}: ${clean(state.headline)}`);
}

function show(answer) {
  at("cluster").textContent = `Cluster ${clean(answer.cluster)}`;
  if (answer.state) {
    const state = answer.state;
    document.body.className = tone(state);
    at("headline").textContent = clean(state.headline);
    fill("facts", [state.quorum, state.controller, state.revision].concat(state.floating_ips).filter(Boolean).map((text) => make("li", "", text)));
    causes(answer);
    nodes(state);
    machines(state);
    fill("backups", state.backups.map((text) => words(make("li", "note"), text)));
    at("backups-section").hidden = state.backups.length === 0;
  }
  timeline(answer.events);
}

async function ask() {
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), PATIENCE_MS);
  try {
    const response = await fetch("/live.json", { signal: stop.signal, cache: "no-store" });
    if (!response.ok) throw new Error(`status ${response.status}`);
    const answer = await response.json();
    last = { answer, came: performance.now() };
    trouble = null;
    show(answer);
  } catch (error) {
    trouble = stop.signal.aborted ? `no answer within ${PATIENCE_MS / 1000} s`
      : error instanceof TypeError ? "connection refused" : error.message;
  } finally {
    clearTimeout(timer);
  }
  tell();
  setTimeout(ask, document.hidden ? HIDDEN_EVERY_MS : EVERY_MS);
}

setInterval(tell, 1000);
ask();
