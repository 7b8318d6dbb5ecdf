// Updates a page while work runs in the background, keeps the selected dead letters, and handles keys.
// Everything else is links and forms.
"use strict";

const POLL_EVERY_MS = 400;
const RETRY_AFTER_MS = 2000;

const all = (selector) => [...document.querySelectorAll(selector)];
const boxes = () => all("input[name=letter][type=checkbox]");
// What the server sent last for each live region, before the operator or this script changed it.
const received = new Map(all("[data-live]").map((region) => [region.id, region.innerHTML]));
// A click is lost if its target is replaced between press and release.
let isPointerDown = false;

// The history entry keeps the selection by sequence, so that it outlasts a visit to a letter.
function saveSelection() {
  const selected = boxes().filter((box) => box.checked).map((box) => box.value);
  history.replaceState({ selected }, "");
}

// Ticks the saved letters, or none if the page no longer has all of them.
function showSelection() {
  const listed = new Set(boxes().map((box) => box.value));
  const saved = history.state?.selected ?? [];
  const selected = saved.every((sequence) => listed.has(sequence)) ? saved : [];
  boxes().forEach((box) => (box.checked = selected.includes(box.value)));
  const scope = document.getElementById("scope");
  if (!scope) return;
  scope.textContent = selected.length > 0 ? `${selected.length} selected:` : "None selected:";
  all("#selected button").forEach((button) => (button.disabled = selected.length === 0));
  const page = document.getElementById("select-page");
  page.checked = selected.length === listed.size;
  page.indeterminate = selected.length > 0 && !page.checked;
}

// Identifies a control across two versions of a region.
const identity = (control) => control.id || control.getAttribute("href") || control.value;

function replace(region, next) {
  if (received.get(region.id) === next.innerHTML) return;
  received.set(region.id, next.innerHTML);
  const focused = region.contains(document.activeElement) && identity(document.activeElement);
  const scrolled = [...region.querySelectorAll("ul")].map((list) => list.scrollTop);
  region.replaceChildren(...next.childNodes);
  region.querySelectorAll("ul").forEach((list, index) => (list.scrollTop = scrolled[index] ?? 0));
  const controls = [...region.querySelectorAll("a, button, input")];
  controls.find((control) => identity(control) === focused)?.focus({ preventScroll: true });
  showSelection();
}

async function update(address) {
  const response = await fetch(address).catch(() => {
    throw new Error("the console does not respond. Is jetsink dlq ui still running?");
  });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!response.ok) throw new Error((page.getElementById("problem") ?? page.body).textContent);
  if (isPointerDown) return;
  for (const region of all("[data-live]")) replace(region, page.getElementById(region.id));
}

async function poll() {
  const address = document.querySelector("[data-poll]")?.dataset.poll;
  if (!address) return;
  const offline = document.getElementById("offline");
  try {
    await update(address);
    offline.hidden = true;
    setTimeout(poll, POLL_EVERY_MS);
  } catch (error) {
    offline.textContent = `This page is out of date: ${error.message}`;
    offline.hidden = false;
    setTimeout(poll, RETRY_AFTER_MS);
  }
}

document.addEventListener("pointerdown", (event) => (isPointerDown = event.button === 0));
for (const name of ["pointerup", "pointercancel", "pointerleave"]) {
  document.addEventListener(name, () => (isPointerDown = false));
}
// The second half of a double click can land on a button of the next page.
document.addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.closest("#confirm, #stop")) event.preventDefault();
});
document.addEventListener("change", ({ target }) => {
  if (!target.closest("#list")) return;
  if (target.id === "select-page") boxes().forEach((box) => (box.checked = target.checked));
  saveSelection();
  showSelection();
});
document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, textarea, select")) return;
  all("[aria-keyshortcuts]").find((link) => link.getAttribute("aria-keyshortcuts") === event.key)?.click();
});

showSelection();
const mark = document.querySelector(".body mark");
if (mark) mark.closest(".body").scrollTop = mark.offsetTop - 80;
setTimeout(poll, POLL_EVERY_MS / 4);
