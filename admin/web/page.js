// Refreshes the elements with the attribute data-live every two seconds while the tab is visible.
// Forms are outside these elements, so a refresh never changes what the user types.
"use strict";

const stale = /** @type {HTMLElement} */ (document.getElementById("stale"));
const source = document.body.dataset.source ?? "/live";
const intervalMs = 2000;
const aimMs = 1500; // how long links stay in place after the pointer has moved over a link or a button
let updatedAt = new Date();
let aimedAt = -Infinity;

/**
 * Reports whether a refresh would disturb a click, the text selection or the keyboard focus.
 * @returns {boolean}
 */
function busy() {
  return (
    performance.now() - aimedAt < aimMs ||
    getSelection()?.isCollapsed === false ||
    document.querySelector("a:active, button:active, [data-live] :focus-visible") !== null
  );
}

/** @returns {Promise<void>} */
async function refresh() {
  if (document.hidden) return;
  try {
    // location.origin leaves out a password in the page's URL, which fetch would refuse.
    const answer = await fetch(location.origin + source, { cache: "no-store", signal: AbortSignal.timeout(5000) });
    if (!answer.ok) throw new Error("HTTP status " + answer.status);
    const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
    // The verdict on health is always replaced, so that a selection cannot keep the page green.
    for (const part of fresh.querySelectorAll(busy() ? "#health" : "[data-live]")) {
      document.getElementById(part.id)?.replaceWith(part);
    }
    updatedAt = new Date();
    stale.hidden = true;
  } catch (err) {
    const reason = err instanceof Error ? err.message : String(err);
    stale.textContent = "Not up to date since " + updatedAt.toLocaleTimeString() + ": " + reason;
    stale.hidden = false;
    const health = /** @type {HTMLElement} */ (document.getElementById("health"));
    health.className = "pill bad";
    health.textContent = "No answer";
  }
}

/** @returns {Promise<void>} */
async function loop() {
  await refresh();
  setTimeout(loop, intervalMs);
}

setTimeout(loop, intervalMs);
document.addEventListener("visibilitychange", refresh);
document.addEventListener("pointermove", (event) => {
  if (event.target instanceof Element && event.target.closest("a, button")) aimedAt = performance.now();
});
