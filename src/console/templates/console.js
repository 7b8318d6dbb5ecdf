// Updates a page while work runs in the background, counts the selected dead letters, and handles keys.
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

function showSelection() {
  const scope = document.getElementById("scope");
  const page = document.getElementById("select-page");
  if (!scope) return;
  const count = boxes().filter((box) => box.checked).length;
  scope.dataset.unselected ??= scope.textContent;
  scope.textContent = count > 0 ? `${count} selected:` : scope.dataset.unselected;
  page.checked = count === boxes().length;
  page.indeterminate = count > 0 && !page.checked;
}

// Identifies a control across two versions of a region.
const identity = (control) => control.id || control.getAttribute("href") || control.value;

function replace(region, next) {
  if (received.get(region.id) === next.innerHTML) return;
  received.set(region.id, next.innerHTML);
  const focused = region.contains(document.activeElement) && identity(document.activeElement);
  const checked = new Set(boxes().filter((box) => box.checked).map((box) => box.id));
  const scrolled = [...region.querySelectorAll("ul")].map((list) => list.scrollTop);
  region.replaceChildren(...next.childNodes);
  region.querySelectorAll("ul").forEach((list, index) => (list.scrollTop = scrolled[index] ?? 0));
  boxes().forEach((box) => (box.checked = checked.has(box.id)));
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
  if (target.id === "select-page") boxes().forEach((box) => (box.checked = target.checked));
  showSelection();
});
document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, textarea, select")) return;
  all("[aria-keyshortcuts]").find((link) => link.getAttribute("aria-keyshortcuts") === event.key)?.click();
});
// The browser restores the checkboxes when the operator comes back to the page.
window.addEventListener("pageshow", showSelection);

const mark = document.querySelector(".body mark");
if (mark) mark.closest(".body").scrollTop = mark.offsetTop - 80;
setTimeout(poll, POLL_EVERY_MS / 4);
