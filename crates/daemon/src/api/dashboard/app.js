// Keeps the page up to date: asks when something happened, and every two seconds; says what is wrong when
// the node does not answer, and tries again, less and less often.
import { handleActions } from "./actions.js";
import { ask, events, forget, keep, Refused, token as tokenOfPage, Unanswered } from "./ask.js";
import { byId, code, show } from "./dom.js";
import { showAdmissions, showRefused } from "./admissions.js";
import { showBounds } from "./bounds.js";
import { refreshDelivery } from "./delivery.js";
import { handleEvent, showEvents } from "./events.js";
import { showLinks, showNode } from "./links.js";
import { showMail } from "./mail.js";
import { handleMemberControls, showMembers } from "./members.js";
import { refreshOverview, showProblems } from "./overview.js";
import { showQueues } from "./queues.js";
import { showRing } from "./ring.js";
import { clock, command, count, setNames, setProgram, short, withNames } from "./words.js";

const EVERY_MS = 2_000;
const AT_MOST_EVERY_MS = 250;
// A large or busy node is slow to answer. Resting this many times as long limits the load that the page adds.
const REST_FACTOR = 4;
const REST_MAX_MS = 10_000;
// The checks behind the problem list cost more than a refresh.
const CHECK_EVERY_MS = 5_000;
// A browser has few connections for all pages of one address: one that is not looked at gives its own back.
const UNSEEN_MS = 60_000;
const AGAIN_MS = [1_000, 2_000, 4_000, 8_000, 16_000, 30_000];

// Something that can be waited for, again and again; what was said before is not heard.
class Bell {
  constructor() { this.renew(); }
  renew() { this.rung = new Promise((ring) => { this.ring = () => { this.renew(); ring(); }; }); }
}

const happened = new Bell();
const resumed = new Bell();
const given = new Bell();
const again = new Bell();

const after = (ms) => new Promise((done) => setTimeout(done, ms));
const rest = (began, least) => after(Math.max(least, Math.min(REST_MAX_MS, REST_FACTOR * (performance.now() - began))));
let paused = false;
// What the node said of itself last, and when.
let latest = null;
let seen = 0;
let checks = [];
let problems = [];

function state(name, words, problem) {
  document.body.dataset.state = name;
  if (byId("state").textContent !== words) show("state", words);
  byId("problem").hidden = !problem;
  byId("parts").hidden = byId("views").hidden = byId("pause").hidden = latest === null;
  byId("token-form").hidden = !problem?.token;
  byId("again").hidden = !problem?.again;
  document.title = latest ? `Overlane ${short(latest.did)} – ${words}` : `Overlane – ${words}`;
  if (!problem) return;
  show("problem-title", problem.title);
  show("problem-text", problem.text);
  show("problem-next", problem.next ?? "");
}

function live() {
  const errors = problems.filter((it) => it.finding === "bad").length;
  const summary = errors > 0 ? count(errors, "error", "errors") : problems.length > 0 && count(problems.length, "warning", "warnings");
  const words = paused ? "Paused" : count(latest.links.length, "link", "links");
  document.body.classList.toggle("warned", problems.length > 0);
  state(errors > 0 ? "unwell" : "live", summary ? `${summary}, ${words}` : words);
}

async function refresh(token, signal) {
  const get = (...paths) => Promise.all(paths.map((path) => ask(`/v1/${path}`, token, signal)));
  const [status, contacts] = await get("status", "contacts");
  setNames(contacts, status.did);
  problems = showProblems(checks);
  if (!byId("overview").hidden) await refreshOverview(status, contacts, token, signal);
  else if (!byId("members").hidden) showMembers(await ask("/v1/overlay", token, signal), status.did);
  else if (!byId("delivery").hidden) await refreshDelivery(status, token, signal);
  else showDiagnostics(status, await get("bounds", "inbox", "admissions"));
  latest = status;
  seen = Date.now();
  show("short", contacts.published?.[status.did] ?? short(status.did));
}

function showDiagnostics(status, [{ bounds, harmless }, inbox, admissions]) {
  showNode(status);
  showRing(status);
  showLinks(status);
  showQueues(status.delivery);
  showAdmissions(admissions);
  showRefused(status);
  showBounds(bounds, harmless, status.delivery);
  showMail(inbox);
  showEvents();
}

// The first turn of each loop ignores a pause, so that the page of a node that is back does not call it gone.
async function poll(token, signal) {
  for (;;) {
    const [next, acted, began] = [happened.rung, resumed.rung, performance.now()];
    await refresh(token, signal);
    live();
    await Promise.race([acted, rest(began, AT_MOST_EVERY_MS)]);
    await Promise.race([next, after(EVERY_MS)]);
    while (paused || document.hidden) await resumed.rung;
  }
}

async function check(token, signal, checked) {
  for (;;) {
    const began = performance.now();
    const report = await ask("/v1/checks", token, signal);
    setProgram(report.command);
    checks = report.checks;
    show("terminal", "In a terminal: ", command("status"), " and ", command("doctor"), ". For an error code on this page: ", command("explain CODE"), ".");
    checked();
    happened.ring();
    await rest(began, CHECK_EVERY_MS);
    while (paused || document.hidden) await resumed.rung;
  }
}

function selectView(name) {
  sessionStorage.setItem("overlane-view", name);
  for (const button of byId("views").children) {
    const selected = button.dataset.view === name;
    button.setAttribute("aria-pressed", String(selected));
    byId(button.dataset.view).hidden = !selected;
  }
  resume();
}

// What the user does must show at once, so it ends a pause.
function resume() {
  paused = false;
  byId("pause").setAttribute("aria-pressed", "false");
  resumed.ring();
  happened.ring();
}

async function follow(token, signal) {
  for await (const event of events(token, signal)) {
    handleEvent(event);
    happened.ring();
  }
}

// The connection there is, and whether it was ended from here, to be made anew.
let stop = null;
let renewed = false;

function renew() {
  renewed = true;
  stop?.abort();
}

// Until it fails, or is ended from here.
async function connected(token) {
  stop = new AbortController();
  renewed = false;
  const { signal } = stop;
  // The views wait for the first checks, which say how commands select this node.
  const checked = new Bell();
  try {
    await Promise.all([follow(token, signal), checked.rung.then(() => poll(token, signal)), check(token, signal, () => checked.ring())]);
  } finally {
    stop.abort();
  }
}

const dashboard = () => ["Open the address that ", command("dashboard"), " prints, or enter the token here."];

async function waitForToken(name, title, text) {
  const next = given.rung;
  state(name, title, { title, text, next: dashboard(), token: true });
  await next;
}

// What is wrong, in a title and in words.
function wrong(failed) {
  if (failed instanceof Refused) return ["The node refused a request", [withNames(failed.message), " (", code(failed.code), ")"]];
  if (failed instanceof Unanswered) {
    return ["The node is not responding", ["It has stopped or is overloaded. Start it with ", command("start"),
      ". Unless ", code("api.listen"), " is set, ", command("dashboard"), " then prints a new address."]];
  }
  console.error(failed);
  return ["This page failed", ["Unexpected error: ", code(String(failed)), ". Reload the page; the node may have been upgraded."]];
}

async function waitToTryAgain(failed, tries) {
  const from = AGAIN_MS[Math.min(tries, AGAIN_MS.length - 1)];
  const end = Date.now() + from * (0.8 + 0.4 * Math.random());
  const stopped = again.rung;
  let tried = false;
  stopped.then(() => { tried = true; });
  const [title, text] = wrong(failed);
  while (!tried && Date.now() < end) {
    const left = Math.ceil((end - Date.now()) / 1000);
    const old = latest ? ["The data below is from ", clock(seen), ". "] : [];
    state("gone", title, { title, text, next: [old, `Retrying in ${left} s.`], again: true });
    await Promise.race([stopped, after(Math.min(1_000, end - Date.now()))]);
  }
}

async function run() {
  let tries = 0;
  state("connecting", "Connecting…");
  for (;;) {
    const token = tokenOfPage();
    if (!token) {
      await waitForToken("no-token", "No token", "The dashboard needs a token, and this address has none.");
      continue;
    }
    while (document.hidden) await resumed.rung;
    const before = latest;
    try {
      await connected(token);
    } catch (failed) {
      if (renewed) continue;
      if (failed.status === 401) {
        forget();
        await waitForToken("token-wrong", "The token is wrong", "The token has changed, or belongs to another node.");
        tries = 0;
        continue;
      }
      if (latest !== before) tries = 0;
      await waitToTryAgain(failed, tries);
      tries += 1;
    }
  }
}

byId("pause").addEventListener("click", () => {
  paused = !paused;
  byId("pause").setAttribute("aria-pressed", String(paused));
  if (["live", "unwell"].includes(document.body.dataset.state)) live();
  if (!paused) resumed.ring();
});
byId("again").addEventListener("click", () => again.ring());
byId("token-form").addEventListener("submit", (event) => {
  event.preventDefault();
  const field = byId("token");
  if (keep(field.value.trim())) given.ring();
  else show("token-said", "A token has 64 hexadecimal digits.");
  field.value = "";
});
let unseen = 0;
document.addEventListener("visibilitychange", () => {
  clearTimeout(unseen);
  if (!document.hidden) return resumed.ring();
  unseen = setTimeout(() => {
    handleEvent({ event: "unseen" });
    renew();
  }, UNSEEN_MS);
});
// The address of the same page with another token.
addEventListener("hashchange", () => {
  if (!/^#[0-9a-f]{64}$/.test(location.hash)) return;
  tokenOfPage();
  renew();
  given.ring();
  again.ring();
});
for (const button of byId("views").children) {
  button.addEventListener("click", () => {
    const { view } = button.dataset;
    if (byId(view).hidden) history.pushState({ view }, "");
    selectView(view);
  });
}
// An entry without a state is a jump within a view.
addEventListener("popstate", ({ state: entry }) => entry && selectView(entry.view));
handleActions(resume);
handleMemberControls();
history.replaceState({ view: sessionStorage.getItem("overlane-view") ?? "overview" }, "");
selectView(history.state.view);

run();
