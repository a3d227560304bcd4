// Runs the Cockpit page against a minimal DOM, and checks that a status that stops arriving is removed.
"use strict";

const assert = require("node:assert");
const fs = require("node:fs");
const vm = require("node:vm");

class Element {
    children = [];
    dataset = {};
    style = {};
    found = new Map();

    get content() { return { firstElementChild: this }; }
    cloneNode() { return new Element(); }
    append(...children) { this.children.push(...children); }
    replaceChildren(...children) { this.children = children; }
    querySelectorAll() { return []; }
    querySelector(selector) {
        if (!this.found.has(selector)) this.found.set(selector, new Element());
        return this.found.get(selector);
    }
}

const answers = [{ group: "default", grade: "protected", label: "OK", headline: "", reasons: [], nodes: [] }];
const status = JSON.stringify({ cluster: "shop", node: "alpha", groups: [], answers, volumes: [] });
const document = Object.assign(new Element(), { documentElement: new Element(), createElement: () => new Element() });
const timers = new Set();
/** Completes the command that the page started last. */
let reply;

function spawn() {
    let output;
    const process = new Promise(resolve => { reply = () => resolve(output(status)); });
    return Object.assign(process, { stream: callback => { output = callback; } });
}

vm.runInNewContext(fs.readFileSync(process.argv[2], "utf8"), {
    document,
    window: { addEventListener() {} },
    localStorage: { getItem() {} },
    cockpit: { spawn, permission: () => ({ addEventListener() {} }), addEventListener() {} },
    setTimeout: callback => { timers.add(callback); return callback; },
    clearTimeout: callback => timers.delete(callback),
});

/** Runs the timers that are pending now. */
function passTime() {
    for (const callback of [...timers]) {
        timers.delete(callback);
        callback();
    }
}

async function expectPage(words, isTroubleHidden) {
    await new Promise(setImmediate);
    const cards = document.querySelector("#groups").children;
    assert.deepStrictEqual(cards.map(card => card.querySelector(".word").textContent), words);
    assert.strictEqual(document.querySelector("#trouble").hidden, isTroubleHidden);
}

async function main() {
    reply();
    await expectPage(["OK"], true);
    passTime(); // The next poll starts.
    await expectPage(["OK"], true);
    passTime(); // It hangs.
    await expectPage([], false);
    reply();
    await expectPage(["OK"], true);
}

main();
