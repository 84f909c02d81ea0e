// Follows a log and searches it. Existing content is never modified, so that the text selection is preserved.
"use strict";
(() => {
  const KEPT = 1 << 20;
  const INTERVAL = 1000;
  const byId = (id) => document.getElementById(id);
  const [view, follow, status] = [byId("tail"), byId("follow"), byId("status")];
  let next = view.dataset.next;
  let style = view.dataset.style ?? "0";
  let length = view.textContent.length;
  let top = 0;

  const isAtEnd = () => view.scrollHeight - view.scrollTop - view.clientHeight < 40;
  const goToEnd = () => { view.scrollTop = view.scrollHeight; };

  function isSelected() {
    const selection = getSelection();
    return !selection.isCollapsed && view.contains(selection.anchorNode);
  }

  /** Appends [class, text] pairs. The text is never parsed as markup. */
  function append(spans) {
    for (const [className, textContent] of spans) {
      view.append(className ? Object.assign(document.createElement("span"), { className, textContent }) : textContent);
      length += textContent.length;
    }
    // Drop the oldest output beyond the limit, unless the user has selected text.
    while (view.firstChild !== view.lastChild && length > KEPT && !isSelected()) {
      length -= view.firstChild.textContent.length;
      view.firstChild.remove();
    }
    if (follow.checked) goToEnd();
  }

  async function step() {
    const query = new URLSearchParams({ after: next, style });
    const response = await fetch(`${view.dataset.source}?${query}`, { signal: AbortSignal.timeout(10000) });
    if (response.status === 404) {
      status.textContent = view.textContent ? "The file no longer exists." : "No output yet.";
      return INTERVAL;
    }
    if (!response.ok) throw new Error(response.statusText);
    const part = await response.json();
    status.textContent = "";
    if (part.gap && view.textContent) append([["", "\n\u2014 lines are missing here: the log was rotated or truncated \u2014\n"]]);
    if (part.text) append(part.spans);
    style = part.style ?? style;
    const moved = part.next !== next;
    next = part.next;
    return moved ? 0 : INTERVAL;
  }

  async function run() {
    for (;;) {
      let delay = INTERVAL;
      try {
        if (!document.hidden) delay = await step();
      } catch {
        status.textContent = `No response from the host at ${new Date().toLocaleTimeString()}.`;
        delay = 5 * INTERVAL;
      }
      await new Promise((done) => setTimeout(done, delay));
    }
  }

  /** Returns the text node and offset for a position in the log's text. */
  function locate(position) {
    const nodes = document.createTreeWalker(view, NodeFilter.SHOW_TEXT);
    let offset = position;
    while (nodes.nextNode() && offset > nodes.currentNode.length) offset -= nodes.currentNode.length;
    return [nodes.currentNode, Math.min(offset, nodes.currentNode.length)];
  }

  let from = 0;
  byId("find").addEventListener("submit", (event) => {
    event.preventDefault();
    const word = byId("word").value.toLowerCase();
    const text = view.textContent.toLowerCase();
    let at = word ? text.indexOf(word, from) : -1;
    if (at < 0 && word) at = text.indexOf(word);
    byId("found").textContent = word && at < 0 ? "not found" : "";
    if (at < 0) return;
    from = at + 1;
    follow.checked = false;
    const range = document.createRange();
    range.setStart(...locate(at));
    range.setEnd(...locate(at + word.length));
    getSelection().removeAllRanges();
    getSelection().addRange(range);
    view.scrollTop += range.getBoundingClientRect().top - view.getBoundingClientRect().top - view.clientHeight / 2;
  });
  byId("wrap").addEventListener("change", (event) => view.classList.toggle("long", !event.target.checked));
  follow.addEventListener("change", () => follow.checked && goToEnd());
  // New lines never scroll the view up, so this must be the user.
  view.addEventListener("scroll", () => {
    if (view.scrollTop < top) follow.checked = false;
    else if (isAtEnd()) follow.checked = true;
    top = view.scrollTop;
  });
  byId("find").hidden = false;
  goToEnd();
  run();
})();
