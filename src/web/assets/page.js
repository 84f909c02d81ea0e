// Refreshes a page: fetches its URL again and patches only the differences, so that the text selection, the scroll
// position and expanded elements are preserved.
"use strict";
(() => {
  const INTERVAL = 5000;
  const TIMEOUT = 10000;
  let tag = null;
  let seen = new Date();
  let paused = false;
  let timer = 0;

  // Not node.id, which a form's field of that name would shadow.
  const keyOf = (node) => (node && node.nodeType === 1 && (node.getAttribute("id") || node.dataset.key)) || null;

  function patch(old, next) {
    if (old.isEqualNode(next)) return;
    if (old.nodeType !== 1) {
      old.data = next.data;
      return;
    }
    if ("keep" in old.dataset) return;
    for (const { name } of [...old.attributes]) {
      if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
    }
    for (const { name, value } of next.attributes) {
      if (old.getAttribute(name) !== value && name !== "open") old.setAttribute(name, value);
    }
    patchChildren(old, next);
  }

  function patchChildren(old, next) {
    const known = new Map([...old.children].filter(keyOf).map((child) => [keyOf(child), child]));
    const wanted = new Set([...next.children].map(keyOf));
    let at = old.firstChild;
    for (const child of [...next.childNodes]) {
      const key = keyOf(child);
      // Remove deleted nodes first, so that their siblings do not have to move. A node without a key was deleted
      // if a known one now takes its place.
      while (at && (keyOf(at) ? !wanted.has(keyOf(at)) : known.has(key))) {
        const gone = at;
        at = at.nextSibling;
        gone.remove();
      }
      const same = key ? known.get(key) : at;
      if (!same || same.nodeName !== child.nodeName || keyOf(same) !== key) {
        old.insertBefore(child, at);
        continue;
      }
      if (same === at) at = at.nextSibling;
      else old.insertBefore(same, at);
      patch(same, child);
    }
    while (at) {
      const gone = at;
      at = at.nextSibling;
      gone.remove();
    }
  }

  function age(from) {
    const secs = Math.max(0, Math.floor((Date.now() - from) / 1000));
    const [d, h, m, s] = [Math.floor(secs / 86400), Math.floor(secs / 3600) % 24, Math.floor(secs / 60) % 60, secs % 60];
    if (d) return `${d}d ${h}h`;
    if (h) return `${h}h ${m}m`;
    return m ? `${m}m ${s}s` : `${s}s`;
  }

  function updateAges() {
    for (const time of document.querySelectorAll("time.ago")) {
      const text = age(Date.parse(time.dateTime));
      if (time.textContent !== text) time.textContent = text;
    }
  }

  function showProblem(problem) {
    const notice = document.getElementById("stale");
    const text = problem ? `${problem} This page was last updated at ${seen.toLocaleTimeString()}.` : "";
    if (notice.textContent !== text) notice.textContent = text;
    notice.hidden = !problem;
  }

  async function refresh() {
    const headers = { Accept: "text/html", ...(tag && { "If-None-Match": tag }) };
    const signal = AbortSignal.timeout(TIMEOUT);
    const response = await fetch(location.href, { headers, signal, cache: "no-store", redirect: "manual" });
    if (response.type === "opaqueredirect") {
      // Another scheduler is now the leader; let the browser follow the redirect.
      location.reload();
      return;
    }
    if (response.status !== 304) {
      if (!(response.headers.get("content-type") || "").startsWith("text/html")) throw new Error(response.statusText);
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      // Keep the content if an agent is unreachable, or if a proxy responds with its own error page.
      if (response.status >= 500 || !page.getElementById("stale")) throw new Error(response.statusText);
      if (page.scripts.length !== document.scripts.length) {
        // A script that is patched in does not run.
        location.reload();
        return;
      }
      tag = response.headers.get("etag");
      document.title = page.title;
      patchChildren(document.body, page.body);
    }
    seen = new Date();
    showProblem("");
    updateAges();
  }

  async function turn() {
    clearTimeout(timer);
    if (!document.hidden && !paused) {
      try {
        await refresh();
      } catch {
        showProblem("Connection lost.");
      }
    }
    clearTimeout(timer);
    timer = setTimeout(turn, INTERVAL);
  }

  const button = document.getElementById("pause");
  button.hidden = false;
  button.addEventListener("click", () => {
    paused = !paused;
    button.textContent = paused ? "Resume auto-refresh" : "Pause auto-refresh";
    if (!paused) turn();
  });
  document.addEventListener("visibilitychange", () => document.hidden || turn());
  document.addEventListener("keydown", (event) => {
    const isTyping = event.target.closest("input, textarea, select");
    const search = document.getElementById("search");
    if (!search || event.key !== "/" || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    search.select();
  });
  timer = setTimeout(turn, INTERVAL);
})();
