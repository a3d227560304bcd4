// The hotspare page for Cockpit. It runs the hotspare CLI and shows the output as text, never as markup.
"use strict";

/* global cockpit */

/**
 * The output of `hotspare status --json`.
 * @typedef {{ node: string, condition: string?, display: string?, out?: boolean, votes: string }} NodeRow
 * @typedef {{ from: string, to: string, at: string, out_ms: number }} Takeover
 * @typedef {{ group: string, grade: "protected"|"unprotected"|"down", label: string, headline: string, reasons: string[], action: string?,
 *             nodes: NodeRow[], moved: Takeover? }} Assessment
 * @typedef {{ node: string, state: string, lag_bytes: number?, clone_percent: number? }} Replica
 * @typedef {{ name: string, epoch: number, units?: string[], addresses?: string[], replicas?: Replica[] }} Group
 * @typedef {{ name: string, group: string, size_bytes: number?, used_bytes: number?, replicas: { node: string, in_sync: boolean? }[],
 *             last_backup: number?, last_backup_node: string? }} Volume
 * @typedef {{ cluster: string, node: string, paused?: boolean, groups: Group[], answers?: Assessment[], notes?: string[], grade?: string,
 *             volumes?: Volume[] }} Status
 * The output of `hotspare timeline --json`.
 * @typedef {{ from: string, to: string, began_ms: number, granted_ms: number, out_ms: number?, away: string[], estimated?: boolean,
 *             events: { ms: number, node: string, what: string }[] }} Timeline
 */

const FILE = "/etc/hotspare/cluster.kdl";
/** Polling interval in milliseconds. */
const POLL_INTERVAL = 2000;
/** How long the previous status remains on the page while a poll is unanswered, in milliseconds. */
const STATUS_TIMEOUT = 10000;
/** The faults that `hotspare drill` can inject. */
const DRILLS = ["switchover", "power", "link", "daemon", "disk"];
const admin = cockpit.permission({ admin: true });
/** @type {Status?} */
let latest = null;
let timer = 0;

/** @returns {any} the first matching element in `within` */
const find = (/** @type {string} */ what, /** @type {ParentNode} */ within = document) => within.querySelector(what);

/** Sets the text only if it changed, so that screen readers do not repeat it. */
function write(/** @type {Element} */ where, /** @type {string} */ text) {
    if (where.textContent !== text) where.textContent = text;
}

/** Creates an element. String children become text nodes. */
function make(/** @type {string} */ tag, /** @type {(string|Node)[]} */ ...children) {
    const element = document.createElement(tag);
    element.append(...children);
    return element;
}

/** Replaces the rows of a list or table body if they changed. */
function fill(/** @type {Element} */ where, /** @type {Element[]} */ rows) {
    if (rows.map(row => row.outerHTML).join("") !== where.innerHTML) where.replaceChildren(...rows);
}

const row = (/** @type {string[]} */ ...cells) => make("tr", ...cells.map(cell => make("td", cell)));

/**
 * Runs a command and returns its output, even if it fails.
 * @param {string[]} command
 * @param {object} options of cockpit.spawn
 * @param {(text: string) => void} onOutput called with the accumulated output whenever it grows
 * @returns {Promise<{ text: string, error: any }>}
 */
async function run(command, options = {}, onOutput = () => {}) {
    let text = "";
    const process = cockpit.spawn(command, { superuser: "try", err: "message", ...options });
    process.stream((/** @type {string} */ more) => onOutput(text += more));
    try {
        await process;
        return { text, error: null };
    } catch (error) {
        return { text, error };
    }
}

/** @returns {any} the parsed value, or null for invalid JSON */
function parse(/** @type {string} */ text) {
    try {
        return JSON.parse(text);
    } catch {
        return null;
    }
}

// ---- Status ----

async function refresh() {
    clearTimeout(timer);
    if (cockpit.hidden) return; // Polling resumes on visibilitychange.
    const why = "hotspare status has not returned. Check the status on another node.";
    const overdue = setTimeout(() => showTrouble("The state of the cluster is unknown", why), STATUS_TIMEOUT);
    const { text, error } = await run(["hotspare", "status", "--json"]);
    const output = parse(text);
    /** @type {Status[]} */
    const clusters = Array.isArray(output) ? output : output ? [output] : [];
    latest = clusters.find(cluster => cluster.answers) ?? null;
    if (latest) {
        find("#trouble").hidden = true;
        show(latest, Array.isArray(output));
    } else {
        await showError(error, clusters);
    }
    clearTimeout(overdue);
    clearTimeout(timer);
    timer = setTimeout(refresh, POLL_INTERVAL);
}

/** Explains why no status is available. */
async function showError(/** @type {any} */ error, /** @type {Status[]} */ clusters) {
    let title = "hotspare is not responding on this machine";
    let why = error?.message || "The output of hotspare status could not be parsed.";
    if (error?.problem === "not-found") {
        title = "hotspare is not installed on this machine";
        why = "Install the hotspare package, then create a cluster with hotspare setup.";
    } else if (clusters.length) {
        title = "This machine is a witness for other clusters";
        why = clusters.map(cluster => cluster.cluster).join(", ");
    } else if (await cockpit.file(FILE).read().catch(() => "") === null) {
        title = "This machine is not part of a cluster";
        why = `Create one with hotspare setup, or write ${FILE}.`;
    }
    showTrouble(title, why);
}

/** Replaces the status with an error. */
function showTrouble(/** @type {string} */ title, /** @type {string} */ why) {
    const box = find("#trouble");
    write(find("h2", box), title);
    write(find("p", box), why);
    box.hidden = false;
    for (const id of ["#machine", "#votes", "#notes", "#rights"]) find(id).hidden = true;
    find("#groups").replaceChildren();
    write(find("#place"), "");
}

/** Renders the status. With `arbiterOnly`, there is no local lease client to perform actions. */
function show(/** @type {Status} */ now, /** @type {boolean} */ arbiterOnly) {
    const answers = now.answers ?? [];
    const may = admin.allowed && !arbiterOnly; // admin.allowed is initially null.
    write(find("#place"), `Cluster ${now.cluster}, seen from ${now.node}`);
    find("#rights").hidden = admin.allowed !== false || arbiterOnly;
    find("#machine").hidden = arbiterOnly;
    write(find("#pause"), now.paused ? "Resume…" : "Pause…");
    write(find("#out"), isOut(now) ? "End maintenance…" : "Start maintenance…");
    const candidates = new Set(answers.flatMap(assessment => assessment.nodes).filter(machine => machine.display).map(machine => machine.node));
    find("#votes").hidden = !arbiterOnly || candidates.has(now.node);
    write(find("#votes p"), `To switch over or pause failover, open Cockpit on ${[...candidates].join(" or ")}.`);
    find("#notes").hidden = !now.notes?.length;
    fill(find("#notes ul"), (now.notes ?? []).map(note => make("li", note)));
    const cards = answers.map(assessment => card(now, assessment, arbiterOnly));
    const hasFault = now.grade && now.grade !== "protected";
    if (!cards.length) cards.push(make("p", hasFault ? "The status is not OK. See the notes." : "No group of this cluster has a service."));
    const place = find("#groups");
    if (cards.length !== place.children.length || cards.some((one, n) => one !== place.children[n])) place.replaceChildren(...cards);
    for (const button of document.querySelectorAll("main button")) /** @type {any} */ (button).disabled = !may;
}

/** Returns whether the local node is out for maintenance. */
const isOut = (/** @type {Status?} */ status) => status?.answers?.some(group => group.nodes.some(row => row.node === status.node && row.out));

/** Describes the sync state, clone progress and lag of a replica unit. */
function describeReplica(/** @type {Replica} */ { state, clone_percent, lag_bytes }) {
    const progress = clone_percent === null ? "" : `, ${clone_percent} %`;
    return state.replace("-", " ") + progress + (lag_bytes === null ? "" : `, lag ${Math.ceil(lag_bytes / 1024)} KiB`);
}

function volumeRow(/** @type {Volume} */ volume) {
    const size = (/** @type {number?} */ bytes) => bytes === null ? "-" : `${(bytes / 2 ** 30).toFixed(2)} GiB`;
    const replicas = volume.replicas.map(({ node, in_sync }) => in_sync ? node : `${node} (${in_sync === null ? "unknown" : "not in sync"})`);
    const backup = volume.last_backup === null ? "-" : `${new Date(volume.last_backup * 1000).toLocaleString()} on ${volume.last_backup_node}`;
    return row(volume.name, size(volume.size_bytes), size(volume.used_bytes), replicas.join(", "), backup);
}

/** The card of each group. Cards are reused between updates. @type {Map<string, HTMLElement>} */
const cards = new Map();

function card(/** @type {Status} */ now, /** @type {Assessment} */ assessment, /** @type {boolean} */ arbiterOnly) {
    const name = assessment.group;
    let box = cards.get(name);
    if (!box) {
        box = /** @type {HTMLElement} */ (find("#group").content.firstElementChild.cloneNode(true));
        cards.set(name, box);
        find(".move", box).onclick = () => switchOver(name);
        find(".drill", box).onclick = () => drill(name);
    }
    box.dataset.grade = assessment.grade;
    write(find("h2", box), name);
    write(find(".word", box), assessment.label);
    write(find(".what", box), assessment.headline);
    fill(find(".why", box), assessment.reasons.map(why => make("li", why)));
    find(".next", box).hidden = !assessment.action;
    write(find(".next span", box), assessment.action ?? "");
    const group = now.groups.find(group => group.name === name);
    fill(find("tbody", box), assessment.nodes.map(machine => {
        const name = machine.node + (machine.node === now.node ? " (this node)" : "");
        const replica = group?.replicas?.find(replica => replica.node === machine.node);
        const role = (machine.display ?? "witness") + (replica ? ` (${describeReplica(replica)})` : "");
        return row(name, role, machine.votes === "silent" ? "unreachable" : machine.votes);
    }));
    const volumes = (now.volumes ?? []).filter(volume => volume.group === name);
    find(".volumes", box).hidden = !volumes.length;
    fill(find(".volumes tbody", box), volumes.map(volumeRow));
    const runs = [...group?.units ?? [], ...group?.addresses ?? []];
    write(find(".runs", box), runs.length ? `Resources: ${runs.join(", ")}` : "");
    find(".buttons", box).hidden = arbiterOnly;
    loadTimeline(box, assessment, group?.epoch);
    return box;
}

// ---- The last takeover ----

/** The takeover that each card shows, with its cache key and timeline. @type {WeakMap<Element, { move: string, key: string, timeline: Timeline? }>} */
const timelines = new WeakMap();

/** Fetches the timeline once per completed takeover, and again when a node returns, because it reads every node's journal. */
async function loadTimeline(/** @type {Element} */ box, /** @type {Assessment} */ assessment, /** @type {number|undefined} */ epoch) {
    const { moved } = assessment;
    const leads = assessment.nodes.find(machine => machine.condition === "leads")?.node;
    const silent = assessment.nodes.filter(machine => (machine.display && !machine.condition) || machine.votes === "silent").length;
    const move = `${epoch} ${leads}`;
    const key = `${move} ${silent} ${Boolean(admin.allowed)}`;
    const before = timelines.get(box);
    if (before?.key === key || (!leads && before)) return;
    const timeline = before?.move === move ? before.timeline : null;
    timelines.set(box, { move, key, timeline });
    if (!timeline) {
        const none = admin.allowed ? "None recorded." : "Turn on administrative access to see it.";
        write(find(".sum", box), moved ? `${moved.at}: ${moved.from} → ${moved.to}, units started within ${span(moved.out_ms)}.` : none);
        showTimeline(box, null);
    }
    if (!admin.allowed) return;
    const { text } = await run(["hotspare", "timeline", assessment.group, "--json"]);
    const now = parse(text);
    if (!now || timelines.get(box)?.key !== key) return;
    timelines.set(box, { move, key, timeline: withReportedOutage(now, moved) });
    showTimeline(box, withReportedOutage(now, moved));
}

/** Replaces an estimated outage with the one that the new primary reports. @returns {Timeline} */
function withReportedOutage(/** @type {Timeline} */ timeline, /** @type {Takeover?} */ moved) {
    if (timeline.out_ms === null || moved?.to !== timeline.to) return timeline;
    if (timeline.granted_ms && !timeline.estimated) return timeline;
    const more = moved.out_ms - timeline.out_ms;
    const later = (/** @type {number} */ ms) => Math.max(0, ms + more);
    const events = timeline.events.map((moment, n) => n ? { ...moment, ms: later(moment.ms) } : { ...moment, what: "last seen" });
    return { ...timeline, events, began_ms: timeline.began_ms - more, granted_ms: later(timeline.granted_ms), out_ms: moved.out_ms };
}

function showTimeline(/** @type {Element} */ box, /** @type {Timeline?} */ timeline) {
    find("figure", box).hidden = find("details", box).hidden = !timeline;
    if (!timeline) return;
    let took = "the group did not finish starting";
    if (timeline.out_ms !== null) took = timeline.granted_ms ? `units started within ${span(timeline.out_ms)}` : "outage unknown";
    const away = timeline.away.length ? ` Journal unavailable: ${timeline.away.join(", ")}.` : "";
    write(find(".sum", box), `${new Date(timeline.began_ms).toLocaleString()}: ${timeline.from || "(none)"} → ${timeline.to}, ${took}.${away}`);
    const place = find(".picture", box);
    place.replaceChildren(drawChart(timeline, Math.max(280, place.clientWidth)));
    fill(find("details tbody", box), timeline.events.map(moment => row(String(moment.ms), moment.node, moment.what)));
}

const span = (/** @type {number} */ ms) => ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`;

/** Creates an SVG element. */
function shape(/** @type {string} */ tag, /** @type {Record<string, string|number>} */ attributes, text = "") {
    const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
    element.textContent = text;
    return element;
}

/** Draws one lane per node, with bars for the group's state and a dot for each event. */
function drawChart(/** @type {Timeline} */ timeline, /** @type {number} */ width) {
    const lanes = [...new Set([timeline.from, timeline.to, ...timeline.events.map(moment => moment.node)])].filter(name => name);
    const last = Math.max(1, ...timeline.events.map(moment => moment.ms));
    const up = timeline.out_ms ?? last;
    const left = Math.min(140, 16 + 8 * Math.max(...lanes.map(name => name.length)));
    const x = (/** @type {number} */ ms) => left + (ms / last + 0.12) / 1.24 * (width - left);
    const bottom = lanes.length * 36 + 6;
    const image = shape("svg", { viewBox: `0 0 ${width} ${bottom + 22}`, role: "img", "aria-label": `${timeline.from} to ${timeline.to}, ${span(up)}` });
    image.append(shape("rect", { class: "outage", x: x(0), y: 0, width: x(up) - x(0), height: bottom }));
    lanes.forEach((name, n) => {
        const y = n * 36 + 8;
        const bar = (/** @type {string} */ kind, /** @type {number} */ from, /** @type {number} */ to) =>
            image.append(shape("rect", { class: kind, x: from, y, width: Math.max(2, to - from), height: 20, rx: 4 }));
        if (name === timeline.from) bar("runs-here", left, x(0));
        if (name === timeline.to) bar("starts-here", x(timeline.granted_ms), x(up));
        if (name === timeline.to && timeline.out_ms !== null) bar("runs-here", x(up), width);
        image.append(shape("text", { x: 0, y: y + 15 }, name));
        for (const moment of timeline.events.filter(moment => moment.node === name)) {
            const dot = shape("circle", { cx: x(moment.ms), cy: y + 10, r: 4 });
            dot.append(shape("title", {}, `${moment.ms} ms: ${moment.what}`));
            image.append(dot);
        }
    });
    image.append(shape("text", { x: x(0), y: bottom + 16, "text-anchor": "end" }, "0"));
    image.append(shape("text", { x: x(up), y: bottom + 16, "text-anchor": "middle" }, span(up)));
    return image;
}

// ---- Actions ----

/**
 * Opens a confirmation dialog that runs a command and shows its output.
 * @param {object} of
 * @param {string} of.title
 * @param {string} of.meaning what will happen
 * @param {string} of.yes the label of the confirmation button
 * @param {(choice: string) => string[]} of.command
 * @param {string} [of.label] the label of the selection
 * @param {[string, string][]} [of.choices] pairs of value and label
 * @param {(choice: string) => string[]} [of.forecast] a dry-run command whose output is shown as a preview
 */
function confirmAction({ title, meaning, yes, command, label = "", choices = [], forecast }) {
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
    find("#yes").onclick = () => runAction(command(select.value));
    find("dialog").showModal();
}

async function runAction(/** @type {string[]} */ command) {
    const [dialog, no, output, result] = [find("dialog"), find("#no"), find("#output"), find("#result")];
    const stay = (/** @type {Event} */ event) => event.preventDefault();
    find("#choice select").disabled = find("#yes").disabled = no.disabled = true;
    dialog.addEventListener("cancel", stay);
    write(output, "");
    output.hidden = false;
    write(result, "Running…");
    const { text, error } = await run(command, { superuser: "require", err: "out" }, text => write(output, text));
    output.hidden = !text;
    const code = error?.exit_status;
    const failed = error && (error.problem || code === null || code === undefined) ? error.message : `Failed with exit status ${code}.`;
    write(result, error ? failed : "Done.");
    result.className = error ? "bad" : "good";
    dialog.removeEventListener("cancel", stay);
    find("#yes").hidden = true;
    no.disabled = false;
    write(no, "Close");
    no.focus();
    refresh();
}

function switchOver(/** @type {string} */ group) {
    const assessment = latest?.answers?.find(assessment => assessment.group === group);
    const others = (assessment?.nodes ?? []).filter(machine => machine.display && machine.condition !== "leads");
    others.sort((one, other) => Number(other.condition === "ready") - Number(one.condition === "ready"));
    const primary = assessment?.nodes.find(machine => machine.condition === "leads")?.node;
    const meaning = primary
        ? `${group} stops on ${primary} and starts on the selected node, which briefly interrupts clients. If the switchover is refused, nothing changes.`
        : `${group} is not running. It starts on the selected node.`;
    confirmAction({
        title: `Switch ${group} over?`, meaning, yes: "Switch over", label: "To",
        choices: others.map(machine => [machine.node, `${machine.node} (${machine.display})`]),
        command: node => ["hotspare", "switchover", group, "--to", node],
    });
}

function drill(/** @type {string} */ group) {
    confirmAction({
        title: `Run a drill on ${group}?`, yes: "Start drill",
        meaning: "hotspare injects a real fault into the live cluster and measures the outage.",
        label: "Fault", choices: DRILLS.map(what => [what, what]),
        command: what => ["hotspare", "drill", what, group, "--yes"],
        forecast: what => ["hotspare", "drill", what, group, "--dry-run"],
    });
}

function pause() {
    const on = !latest?.paused;
    const meaning = on
        ? "No group fails over until you resume: if a primary fails, its service stays down. Switchovers remain possible."
        : "Groups fail over again when their primary fails.";
    confirmAction({ title: on ? "Pause automatic failover?" : "Resume automatic failover?", meaning, yes: on ? "Pause" : "Resume", command: () => ["hotspare", on ? "pause" : "resume"] });
}

function out() {
    const node = latest?.node ?? "this machine";
    const back = isOut(latest);
    const meaning = back
        ? `${node} becomes eligible again.`
        : `The groups on ${node} are switched over first. ${node} then stays ineligible, even after a reboot, until you end maintenance. It keeps voting.`;
    const yes = back ? "End maintenance" : "Start maintenance";
    confirmAction({ title: `${yes} on ${node}?`, meaning, yes, command: () => ["hotspare", back ? "back" : "out"] });
}

// ---- Start-up ----

/** Applies the theme chosen in Cockpit, or else the browser's preference. */
function applyTheme(/** @type {string?} */ style) {
    document.documentElement.style.colorScheme = style === "dark" || style === "light" ? style : "light dark";
}

applyTheme(localStorage.getItem("shell:style"));
window.addEventListener("storage", event => event.key === "shell:style" && applyTheme(event.newValue));
window.addEventListener("cockpit-style", event => applyTheme(/** @type {CustomEvent} */ (event).detail.style));
window.addEventListener("resize", () => cards.forEach(box => showTimeline(box, timelines.get(box)?.timeline ?? null)));
cockpit.addEventListener("visibilitychange", refresh);
admin.addEventListener("changed", refresh);
find("#pause").onclick = pause;
find("#out").onclick = out;
refresh();
