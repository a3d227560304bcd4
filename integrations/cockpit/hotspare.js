// The page of hotspare in Cockpit. It calls the commands that an operator types, and shows what they say: as text, never as markup.
"use strict";

/* global cockpit */

/**
 * What `hotspare status --json` has for people.
 * @typedef {{ node: string, condition: string?, says: string?, state: string?, votes: string }} Machine
 * @typedef {{ from: string, to: string, at: string, out_ms: number }} Moved
 * @typedef {{ group: string, grade: "protected"|"unprotected"|"down", word: string, what: string, why: string[], next: string?,
 *             nodes: Machine[], moved: Moved? }} Answer
 * @typedef {{ name: string, epoch: number, units?: string[], addresses?: string[] }} Group
 * @typedef {{ cluster: string, node: string, paused?: boolean, groups: Group[], answers?: Answer[], notes?: string[] }} Status
 * What `hotspare timeline --json` tells.
 * @typedef {{ from: string, to: string, began_ms: number, granted_ms: number, out_ms: number?, away: string[],
 *             moments: { ms: number, node: string, what: string }[] }} Story
 */

const FILE = "/etc/hotspare/cluster.kdl";
/** Milliseconds between two looks. */
const PAUSE = 2000;
const OUT = "out for maintenance";
/** How a story begins when nobody announced the move. */
const LAST_SIGN = "last sign of life";
const admin = cockpit.permission({ admin: true });
/** The faults that the installed `hotspare drill` knows. @type {string[]} */
let drills = [];
/** @type {Status?} */
let latest = null;
let timer = 0;

/** @returns {any} the first that fits, in `within` */
const find = (/** @type {string} */ what, /** @type {ParentNode} */ within = document) => within.querySelector(what);

/** Sets a text, and leaves one alone that is there already: a screen reader would say it again. */
function write(/** @type {Element} */ where, /** @type {string} */ text) {
    if (where.textContent !== text) where.textContent = text;
}

/** An element with these children, of which a string is text. */
function make(/** @type {string} */ tag, /** @type {(string|Node)[]} */ ...children) {
    const element = document.createElement(tag);
    element.append(...children);
    return element;
}

/** Fills a list or the body of a table, unless it shows that already. */
function fill(/** @type {Element} */ where, /** @type {Element[]} */ rows) {
    if (rows.map(row => row.outerHTML).join("") !== where.innerHTML) where.replaceChildren(...rows);
}

const row = (/** @type {string[]} */ ...cells) => make("tr", ...cells.map(cell => make("td", cell)));

/**
 * Runs a command. What it writes counts also when it fails.
 * @param {string[]} command
 * @param {object} options of cockpit.spawn
 * @param {(text: string) => void} heard gets all that it has written, whenever there is more
 * @returns {Promise<{ text: string, error: any }>}
 */
async function run(command, options = {}, heard = () => {}) {
    let text = "";
    const process = cockpit.spawn(command, { superuser: "try", err: "message", ...options });
    process.stream((/** @type {string} */ more) => heard(text += more));
    try {
        await process;
        return { text, error: null };
    } catch (error) {
        return { text, error };
    }
}

/** @returns {any} nothing, if it is no JSON */
function parse(/** @type {string} */ text) {
    try {
        return JSON.parse(text);
    } catch {
        return null;
    }
}

// ---- Looking ----

async function look() {
    clearTimeout(timer);
    if (cockpit.hidden) return; // it is called again when somebody looks
    const { text, error } = await run(["hotspare", "status", "--json"]);
    const said = parse(text);
    /** @type {Status[]} */
    const clusters = Array.isArray(said) ? said : said ? [said] : [];
    latest = clusters.find(cluster => cluster.answers) ?? null;
    if (latest) {
        find("#trouble").hidden = true;
        show(latest, Array.isArray(said));
    } else {
        await complain(error, clusters);
    }
    clearTimeout(timer);
    timer = setTimeout(look, PAUSE);
}

/** Why there is nothing to show. */
async function complain(/** @type {any} */ error, /** @type {Status[]} */ clusters) {
    let title = "hotspare doesn't answer on this machine";
    let why = error?.message || "It has said nothing that this page understands.";
    if (error?.problem === "not-found") {
        title = "hotspare isn't installed on this machine";
        why = "Install the package hotspare here, then make a cluster with hotspare setup.";
    } else if (clusters.length) {
        title = "This machine only votes, for clusters of other machines";
        why = clusters.map(cluster => cluster.cluster).join(", ");
    } else if (await cockpit.file(FILE).read().catch(() => "") === null) {
        title = "This machine is in no cluster";
        why = `hotspare setup makes one, or write ${FILE}.`;
    }
    const box = find("#trouble");
    write(find("h2", box), title);
    write(find("p", box), why);
    box.hidden = false;
    for (const id of ["#machine", "#votes", "#notes", "#rights"]) find(id).hidden = true;
    find("#groups").replaceChildren();
    write(find("#place"), "");
}

/** `lean`: by the arbiter alone; there is no lease client here that could do something. */
function show(/** @type {Status} */ now, /** @type {boolean} */ lean) {
    const answers = now.answers ?? [];
    const here = answers.flatMap(answer => answer.nodes).filter(machine => machine.node === now.node);
    const may = admin.allowed && !lean; // at first it is not known
    write(find("#place"), `Cluster ${now.cluster}, seen from ${now.node}`);
    find("#rights").hidden = admin.allowed !== false || lean;
    find("#machine").hidden = lean;
    write(find("#pause"), now.paused ? "Resume…" : "Pause…");
    write(find("#out"), here.some(machine => machine.state?.startsWith(OUT)) ? "Bring this machine back…" : "Take this machine out…");
    const leaders = new Set(answers.flatMap(answer => answer.nodes).filter(machine => machine.says).map(machine => machine.node));
    find("#votes").hidden = !lean || leaders.has(now.node);
    write(find("#votes p"), `To move or pause something, open Cockpit on ${[...leaders].join(" or ")}.`);
    find("#notes").hidden = !now.notes?.length;
    fill(find("#notes ul"), (now.notes ?? []).map(note => make("li", note)));
    const cards = answers.map(answer => card(now, answer, lean));
    if (!cards.length) cards.push(make("p", "No group of this cluster has a service."));
    const place = find("#groups");
    if (cards.length !== place.children.length || cards.some((one, n) => one !== place.children[n])) place.replaceChildren(...cards);
    for (const button of document.querySelectorAll("main button")) /** @type {any} */ (button).disabled = !may;
}

/** The card of each group, which stays while its texts change. @type {Map<string, HTMLElement>} */
const cards = new Map();

function card(/** @type {Status} */ now, /** @type {Answer} */ answer, /** @type {boolean} */ lean) {
    const name = answer.group;
    let box = cards.get(name);
    if (!box) {
        box = /** @type {HTMLElement} */ (find("#group").content.firstElementChild.cloneNode(true));
        cards.set(name, box);
        find(".move", box).onclick = () => switchOver(name);
        find(".drill", box).onclick = () => drill(name);
    }
    box.dataset.grade = answer.grade;
    write(find("h2", box), name);
    write(find(".word", box), answer.word);
    write(find(".what", box), answer.what);
    fill(find(".why", box), answer.why.map(why => make("li", why)));
    find(".next", box).hidden = !answer.next;
    write(find(".next span", box), answer.next ?? "");
    fill(find("tbody", box), answer.nodes.map(machine => {
        const name = machine.node + (machine.node === now.node ? " (this one)" : "");
        return row(name, machine.says ?? "only votes", machine.votes);
    }));
    const group = now.groups.find(group => group.name === name);
    const runs = [...group?.units ?? [], ...group?.addresses ?? []];
    write(find(".runs", box), runs.length ? `What moves: ${runs.join(", ")}` : "");
    find(".buttons", box).hidden = lean;
    find(".drill", box).hidden = !drills.length;
    remember(box, answer, group?.epoch);
    return box;
}

// ---- The last move ----

/** Which move each card shows, what was asked when, and its story. @type {WeakMap<Element, { move: string, key: string, story: Story? }>} */
const told = new WeakMap();

/** Asks for the story once for each move, when it is over, and again when a machine is back: that reads the journals of all. */
async function remember(/** @type {Element} */ box, /** @type {Answer} */ answer, /** @type {number|undefined} */ epoch) {
    const { moved } = answer;
    const leads = answer.nodes.find(machine => machine.condition === "leads")?.node;
    const silent = answer.nodes.filter(machine => [machine.says, machine.votes].includes("silent")).length;
    const move = `${epoch} ${leads}`;
    const key = `${move} ${silent} ${Boolean(admin.allowed)}`;
    const before = told.get(box);
    if (before?.key === key || (!leads && before)) return;
    const story = before?.move === move ? before.story : null;
    told.set(box, { move, key, story });
    if (!story) {
        const none = admin.allowed ? "None is known." : "Administrative access shows it.";
        write(find(".sum", box), moved ? `${moved.at}: ${moved.from} → ${moved.to}, out for ${span(moved.out_ms)} at most.` : none);
        tell(box, null);
    }
    if (!admin.allowed) return;
    const { text } = await run(["hotspare", "timeline", answer.group, "--json"]);
    const now = parse(text);
    if (!now || told.get(box)?.key !== key) return;
    told.set(box, { move, key, story: whole(now, moved) });
    tell(box, whole(now, moved));
}

/** A machine that died has written nothing of its end: whoever took over knows better since when it was silent. @returns {Story} */
function whole(/** @type {Story} */ story, /** @type {Moved?} */ moved) {
    if (story.out_ms === null || moved?.to !== story.to) return story;
    if (story.granted_ms && story.moments[0]?.what !== LAST_SIGN) return story;
    const more = moved.out_ms - story.out_ms;
    const later = (/** @type {number} */ ms) => Math.max(0, ms + more);
    const moments = story.moments.map((moment, n) => n ? { ...moment, ms: later(moment.ms) } : { ...moment, what: LAST_SIGN });
    return { ...story, moments, began_ms: story.began_ms - more, granted_ms: later(story.granted_ms), out_ms: moved.out_ms };
}

function tell(/** @type {Element} */ box, /** @type {Story?} */ story) {
    find("figure", box).hidden = find("details", box).hidden = !story;
    if (!story) return;
    let took = "not everything has come up there";
    if (story.out_ms !== null) took = story.granted_ms ? `out for ${span(story.out_ms)} at most` : "and nobody here knows for how long it was out";
    const away = story.away.length ? ` Without the journal of ${story.away.join(" and ")}.` : "";
    write(find(".sum", box), `${new Date(story.began_ms).toLocaleString()}: ${story.from || "nowhere"} → ${story.to}, ${took}.${away}`);
    const place = find(".picture", box);
    place.replaceChildren(picture(story, Math.max(280, place.clientWidth)));
    fill(find("details tbody", box), story.moments.map(moment => row(String(moment.ms), moment.node, moment.what)));
}

const span = (/** @type {number} */ ms) => ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`;

/** An element of a picture. */
function shape(/** @type {string} */ tag, /** @type {Record<string, string|number>} */ attributes, text = "") {
    const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
    element.textContent = text;
    return element;
}

/** A lane for each machine: where the group ran, where it started, and a mark for each moment. */
function picture(/** @type {Story} */ story, /** @type {number} */ width) {
    const lanes = [...new Set([story.from, story.to, ...story.moments.map(moment => moment.node)])].filter(name => name);
    const last = Math.max(1, ...story.moments.map(moment => moment.ms));
    const up = story.out_ms ?? last;
    const left = Math.min(140, 16 + 8 * Math.max(...lanes.map(name => name.length)));
    const x = (/** @type {number} */ ms) => left + (ms / last + 0.12) / 1.24 * (width - left);
    const bottom = lanes.length * 36 + 6;
    const image = shape("svg", { viewBox: `0 0 ${width} ${bottom + 22}`, role: "img", "aria-label": `${story.from} to ${story.to}, ${span(up)}` });
    image.append(shape("rect", { class: "nobody", x: x(0), y: 0, width: x(up) - x(0), height: bottom }));
    lanes.forEach((name, n) => {
        const y = n * 36 + 8;
        const bar = (/** @type {string} */ kind, /** @type {number} */ from, /** @type {number} */ to) =>
            image.append(shape("rect", { class: kind, x: from, y, width: Math.max(2, to - from), height: 20, rx: 4 }));
        if (name === story.from) bar("runs-here", left, x(0));
        if (name === story.to) bar("starts-here", x(story.granted_ms), x(up));
        if (name === story.to && story.out_ms !== null) bar("runs-here", x(up), width);
        image.append(shape("text", { x: 0, y: y + 15 }, name));
        for (const moment of story.moments.filter(moment => moment.node === name)) {
            const dot = shape("circle", { cx: x(moment.ms), cy: y + 10, r: 4 });
            dot.append(shape("title", {}, `${moment.ms} ms: ${moment.what}`));
            image.append(dot);
        }
    });
    image.append(shape("text", { x: x(0), y: bottom + 16, "text-anchor": "end" }, "0"));
    image.append(shape("text", { x: x(up), y: bottom + 16, "text-anchor": "middle" }, span(up)));
    return image;
}

// ---- Doing ----

/**
 * A question, and after a yes the command, with all that it says.
 * @param {object} of
 * @param {string} of.title
 * @param {string} of.meaning what will happen
 * @param {string} of.yes the word on the button
 * @param {(choice: string) => string[]} of.command
 * @param {string} [of.label] what there is to choose
 * @param {[string, string][]} [of.choices] values, with what is shown
 * @param {(choice: string) => string[]} [of.forecast] a command that changes nothing and says what would happen
 */
function ask({ title, meaning, yes, command, label = "", choices = [], forecast }) {
    const [select, forecasts, output] = [find("#choice select"), find("#forecast"), find("#output")];
    write(find("#question"), title);
    write(find("#meaning"), meaning);
    write(find("#choice span"), label);
    write(find("#yes"), yes);
    write(find("#no"), "Cancel");
    write(find("#result"), "");
    find("#choice").hidden = !choices.length;
    select.replaceChildren(...choices.map(([value, text]) => Object.assign(document.createElement("option"), { value, textContent: text })));
    select.disabled = find("#yes").hidden = find("#yes").disabled = false;
    output.hidden = true;
    const chosen = async () => {
        const choice = select.value;
        write(find("#command code"), command(choice).join(" "));
        forecasts.hidden = !forecast;
        if (!forecast) return;
        write(forecasts, "…");
        const { text } = await run(forecast(choice), { err: "out" });
        if (select.value === choice) write(forecasts, text.trim());
    };
    select.onchange = chosen;
    chosen();
    find("#yes").onclick = () => act(command(select.value));
    find("dialog").showModal();
}

async function act(/** @type {string[]} */ command) {
    const [dialog, no, output, result] = [find("dialog"), find("#no"), find("#output"), find("#result")];
    const stay = (/** @type {Event} */ event) => event.preventDefault();
    find("#choice select").disabled = find("#yes").disabled = no.disabled = true;
    dialog.addEventListener("cancel", stay);
    write(output, "");
    output.hidden = false;
    write(result, "It is being done …");
    const { text, error } = await run(command, { superuser: "require", err: "out" }, text => write(output, text));
    output.hidden = !text;
    const code = error?.exit_status;
    const failed = error && (error.problem || code === null || code === undefined) ? error.message : `It failed, with status ${code}.`;
    write(result, error ? failed : "Done.");
    result.className = error ? "bad" : "good";
    dialog.removeEventListener("cancel", stay);
    find("#yes").hidden = true;
    no.disabled = false;
    write(no, "Close");
    no.focus();
    look();
}

function switchOver(/** @type {string} */ group) {
    const answer = latest?.answers?.find(answer => answer.group === group);
    const others = (answer?.nodes ?? []).filter(machine => machine.says && machine.condition !== "leads");
    others.sort((one, other) => Number(other.condition === "ready") - Number(one.condition === "ready"));
    const leader = answer?.nodes.find(machine => machine.condition === "leads")?.node;
    const meaning = leader
        ? `${group} stops on ${leader}, and starts on the machine that you choose. Clients wait meanwhile. If it can't move, nothing is disturbed.`
        : `${group} runs nowhere now, and starts on the machine that you choose.`;
    ask({
        title: `Switch ${group} over?`, meaning, yes: "Switch over", label: "To",
        choices: others.map(machine => [machine.node, `${machine.node} (${machine.says})`]),
        command: node => ["hotspare", "switchover", group, "--to", node],
    });
}

function drill(/** @type {string} */ group) {
    ask({
        title: `Drill: a real fault for ${group}`, yes: "Do it",
        meaning: "A fault happens on the live cluster, on purpose, and hotspare measures how long clients wait.",
        label: "What happens", choices: drills.map(what => [what, what]),
        command: what => ["hotspare", "drill", what, group, "--yes"],
        forecast: what => ["hotspare", "drill", what, group, "--dry-run"],
    });
}

function pause() {
    const on = !latest?.paused;
    const meaning = on
        ? "Nothing moves by itself on any machine until you resume: a service whose machine dies stays down. You can still switch over."
        : "From now on a service moves again when its machine dies.";
    ask({ title: on ? "Pause all moves?" : "Allow moves again?", meaning, yes: on ? "Pause" : "Resume", command: () => ["hotspare", on ? "pause" : "resume"] });
}

function out() {
    const node = latest?.node ?? "this machine";
    const back = find("#out").textContent.startsWith("Bring");
    const meaning = back
        ? `${node} may lead again.`
        : `What runs on ${node} moves to another machine first. Then ${node} leads nothing, also after a reboot, until you bring it back. It goes on voting.`;
    ask({ title: back ? `Bring ${node} back?` : `Take ${node} out?`, meaning, yes: back ? "Bring back" : "Take out", command: () => ["hotspare", back ? "back" : "out"] });
}

// ---- Beginning ----

/** Light or dark, as chosen in Cockpit's menu; otherwise as the browser has it. */
function dress(/** @type {string?} */ style) {
    document.documentElement.style.colorScheme = style === "dark" || style === "light" ? style : "light dark";
}

async function begin() {
    const { text, error } = await run(["hotspare", "drill", "--help"]);
    drills = error ? [] : [...text.matchAll(/^\s*- (\w+):/gm)].map(([, what]) => what);
}

dress(localStorage.getItem("shell:style"));
window.addEventListener("storage", event => event.key === "shell:style" && dress(event.newValue));
window.addEventListener("cockpit-style", event => dress(/** @type {CustomEvent} */ (event).detail.style));
window.addEventListener("resize", () => cards.forEach(box => tell(box, told.get(box)?.story ?? null)));
cockpit.addEventListener("visibilitychange", look);
admin.addEventListener("changed", look);
find("#pause").onclick = pause;
find("#out").onclick = out;
begin().then(look);
