// Reads the page again and again, and shows what the server has made of the present status.
"use strict";

const interval = () => 1000 * Number(document.body.dataset.interval || 2);

function showProblem(text) {
  let note = document.getElementById("offline");
  if (!text) {
    note?.remove();
    return;
  }
  if (!note) {
    note = document.createElement("p");
    note.id = "offline";
    note.setAttribute("role", "alert");
    document.body.prepend(note);
  }
  note.textContent = text;
}

async function update() {
  // A page that nobody sees needs no update, and one with selected text must not change.
  if (document.hidden || !getSelection().isCollapsed) return;
  try {
    const answer = await fetch(location.pathname, { signal: AbortSignal.timeout(15000) });
    if (!answer.ok) throw new Error(`status ${answer.status}`);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const main = page.querySelector("main");
    if (!main) throw new Error("another page");
    document.title = page.title;
    document.body.dataset.interval = page.body.dataset.interval;
    document.querySelector("main").replaceWith(document.adoptNode(main));
    showProblem("");
  } catch (error) {
    showProblem(`No connection to this director. The page shows its last known state. (${error.message})`);
  }
}

async function run() {
  await update();
  setTimeout(run, interval());
}

setTimeout(run, interval());
document.addEventListener("visibilitychange", update);
