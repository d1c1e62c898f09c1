// Live updates, keyboard shortcuts, commands to copy and the theme. Pages work without this script.
"use strict";

const root = document.documentElement;
const THEMES = ["auto", "dark", "light"];

const storage = {
  get(key) { try { return localStorage.getItem(key); } catch { return null; } },
  set(key, value) { try { localStorage.setItem(key, value); } catch { /* storage is disabled */ } },
};

function applyTheme(theme) {
  if (theme === "dark" || theme === "light") root.dataset.theme = theme;
  else delete root.dataset.theme;
  const button = document.getElementById("theme");
  if (button) {
    button.textContent = theme;
    button.title = `Theme: ${theme}`;
    button.setAttribute("aria-label", button.title);
  }
}

function theme() {
  const theme = storage.get("theme");
  return THEMES.includes(theme) ? theme : "auto";
}

function nextTheme() {
  const next = THEMES[(THEMES.indexOf(theme()) + 1) % THEMES.length];
  storage.set("theme", next);
  applyTheme(next);
}

applyTheme(theme()); // before the first paint
root.classList.add("scripted");

// --- Updates of the page, which keep focus, selection and open details ---

function morph(from, to) {
  if (to.dataset?.same !== undefined) return; // a placeholder for an unchanged row
  if (from.nodeType !== to.nodeType || from.nodeName !== to.nodeName) {
    from.replaceWith(to);
  } else if (from.nodeType !== Node.ELEMENT_NODE) {
    if (from.data !== to.data) from.data = to.data;
  } else {
    for (const { name } of [...from.attributes]) {
      const own = name === "open" && from.nodeName === "DETAILS";
      if (!to.hasAttribute(name) && !own) from.removeAttribute(name);
    }
    for (const { name, value } of [...to.attributes]) {
      if (from.getAttribute(name) !== value) from.setAttribute(name, value);
    }
    if (!from.matches("[data-log], [data-own]")) morphChildren(from, to);
  }
}

function morphChildren(from, to) {
  const named = new Map([...from.children].filter((c) => c.id).map((c) => [c.id, c]));
  let at = from.firstChild;
  for (const want of [...to.childNodes]) {
    const same = want.id ? named.get(want.id) : undefined;
    if (same) {
      if (same === at) at = at.nextSibling;
      else from.insertBefore(same, at);
      morph(same, want);
    } else if (at && !at.id && !want.id) {
      const next = at.nextSibling;
      morph(at, want);
      at = next;
    } else {
      from.insertBefore(want, at);
    }
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

function fragment(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  return template.content;
}

function applyPatch(main, { title, order, parts, rows }) {
  document.title = `${title} · Tumen`;
  let at = main.firstElementChild;
  for (const name of order) {
    const id = `part-${name}`;
    let section = document.getElementById(id);
    if (!section) {
      section = document.createElement("section");
      section.id = id;
    }
    if (section === at) at = at.nextElementSibling;
    else main.insertBefore(section, at);
    if (name in parts) morphChildren(section, fragment(parts[name]));
  }
  while (at) {
    const next = at.nextElementSibling;
    at.remove();
    at = next;
  }
  for (const row of rows.map((html) => fragment(html).firstChild)) {
    morph(document.getElementById(row.id), row);
  }
  showAges();
}

// --- Ages ---

function span(seconds) {
  const [d, h, m] = [86400, 3600, 60].map((unit) => Math.floor(seconds / unit));
  if (d) return `${d}d${h % 24}h`;
  if (h) return `${h}h${m % 60}m`;
  if (m) return `${m}m${seconds % 60}s`;
  return `${seconds}s`;
}

function showAges() {
  const now = Date.now() / 1000;
  for (const element of document.querySelectorAll("time[datetime]")) {
    const then = Date.parse(element.dateTime) / 1000;
    if (Number.isNaN(then)) continue;
    const text = `${span(Math.max(0, Math.floor(now - then)))} ago`;
    if (element.textContent !== text) element.textContent = text;
  }
}

// --- Log ---

const LOG_MAX = 512 * 1024; // characters
const LINES_MAX = 2000;

function applyLog({ reset, text, html, note }) {
  const pre = document.querySelector("[data-log]");
  if (!pre) return;
  const atEnd = pre.scrollHeight - pre.scrollTop - pre.clientHeight < 24;
  if (reset) pre.textContent = "";
  if (text) pre.append(text);
  if (note) pre.append(`${pre.textContent && !pre.textContent.endsWith("\n") ? "\n" : ""}${note}\n`);
  if (html !== undefined) {
    pre.append(fragment(html));
    for (let extra = pre.childElementCount - LINES_MAX; extra > 0; extra -= 1) pre.firstElementChild.remove();
  } else if (pre.textContent.length > LOG_MAX) {
    const rest = pre.textContent.slice(-LOG_MAX / 2);
    pre.textContent = rest.slice(rest.indexOf("\n") + 1);
  }
  if (atEnd || reset) pre.scrollTop = pre.scrollHeight;
}

// --- Live updates ---

const RETRY_MIN = 1000; // ms, like all below
const RETRY_MAX = 30000;
const SILENCE_TIMEOUT = 40000; // the server sends a heartbeat every 15 s
const HIDDEN_TIMEOUT = 5000; // disconnects pages in the background, because browsers allow few streams

function live(main) {
  const indicator = document.getElementById("live");
  let address = main.dataset.live;
  if (!address) return; // the result of a form
  let source = null;
  let retry = RETRY_MIN;
  let timer = null;
  let silenceTimer = null;
  let hiddenTimer = null;

  function show(state, text) {
    indicator.className = state;
    if (indicator.textContent !== text) indicator.textContent = text;
  }

  function markStale(reason) {
    if (indicator.className === "stale") return;
    show("stale", `stale since ${new Date().toLocaleTimeString()}${reason ? `: ${reason}` : ""}`);
  }

  function restartSilenceTimer() {
    clearTimeout(silenceTimer);
    silenceTimer = setTimeout(reconnect, SILENCE_TIMEOUT);
  }

  function markLive() {
    address = address.replace(/loaded=[^&]*$/, ""); // the loaded page is no longer shown
    retry = RETRY_MIN;
    show("live", "live");
    restartSilenceTimer();
  }

  function close() {
    clearTimeout(timer);
    clearTimeout(silenceTimer);
    if (source) source.close();
    source = null;
  }

  function reconnect() {
    close();
    markStale("the agent does not respond");
    timer = setTimeout(open, retry * (0.75 + Math.random() / 2));
    retry = Math.min(retry * 2, RETRY_MAX);
  }

  function open() {
    close();
    source = new EventSource(address);
    const on = (name, handler) => source.addEventListener(name, (e) => handler(JSON.parse(e.data)));
    on("patch", (patch) => { applyPatch(main, patch); markLive(); });
    on("log", (log) => { applyLog(log); restartSilenceTimer(); });
    on("beat", restartSilenceTimer);
    on("fresh", markLive);
    on("stale", ({ reason }) => { markStale(reason); restartSilenceTimer(); });
    source.onerror = reconnect;
    restartSilenceTimer();
  }

  document.addEventListener("visibilitychange", () => {
    clearTimeout(hiddenTimer);
    if (document.hidden) hiddenTimer = setTimeout(() => { close(); markStale("in the background"); }, HIDDEN_TIMEOUT);
    else if (!source) open();
  });
  addEventListener("pagehide", close);
  addEventListener("pageshow", (e) => { if (e.persisted) open(); });
  if (!document.hidden) open();
}

// --- Actions and their commands ---

function quoted(text) {
  return /^[\w@%+:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

// Writes the values of a form into its command.
function fillCommand(form) {
  for (const slot of form?.querySelectorAll("var[data-field]") ?? []) {
    const { field, before, placeholder } = slot.dataset;
    const values = new FormData(form).getAll(field).filter(Boolean).map(quoted);
    if (!values.length && placeholder) values.push(placeholder);
    slot.textContent = values.map((value) => before + value).join("");
  }
}

async function copy(button) {
  const code = button.previousElementSibling;
  getSelection().selectAllChildren(code);
  // Only pages from HTTPS or localhost have the clipboard interface.
  const copied = await navigator.clipboard?.writeText(code.textContent).then(() => true, () => false);
  button.textContent = copied || document.execCommand("copy") ? "Copied" : "Selected";
  setTimeout(() => { button.textContent = "Copy"; }, 2000);
}

function actionForms() {
  const opened = () => document.querySelector(".actions details[open]");
  document.addEventListener("toggle", ({ target }) => fillCommand(target.querySelector("form")), true);
  document.addEventListener("input", ({ target }) => fillCommand(target.form));
  document.addEventListener("click", ({ target }) => {
    if (target.matches(".copy")) copy(target);
    if (target.dataset.exec) import("/ui/terminal.js").then(({ open }) => open(target.dataset.exec));
  });
  document.addEventListener("pointerdown", ({ target }) => {
    if (!target.closest(".actions details")) opened()?.removeAttribute("open");
  });
  document.addEventListener("keydown", ({ key }) => {
    if (key !== "Escape" || !opened()) return;
    opened().querySelector("summary").focus();
    opened().open = false;
  });
  // A second click would repeat a request that takes a while.
  document.addEventListener("submit", ({ target, submitter }) => {
    if (!target.closest(".actions") || !submitter) return;
    submitter.disabled = true;
    addEventListener("pageshow", () => { submitter.disabled = false; }, { once: true });
  });
  // A reload neither sends a form again nor repeats that it was done.
  const address = document.querySelector("[data-address]")?.dataset.address;
  if (address) history.replaceState(null, "", address);
  addEventListener("load", () => setTimeout(() => {
    if (location.hash === "#done") history.replaceState(null, "", location.pathname + location.search);
  }));
}

// --- Keyboard shortcuts ---

function keys(search, help) {
  let prefix = 0;

  function move(step) {
    const rows = [...document.querySelectorAll("main tbody th a, main .problems .what a:first-of-type")];
    if (!rows.length) return;
    const at = rows.indexOf(document.activeElement);
    const to = at < 0 ? (step > 0 ? 0 : rows.length - 1) : at + step;
    rows[Math.min(Math.max(to, 0), rows.length - 1)].focus();
  }

  const actions = {
    "/": () => { search.focus(); search.select(); },
    "?": () => help.showModal(),
    t: nextTheme,
    j: () => move(1),
    k: () => move(-1),
  };

  document.addEventListener("keydown", (e) => {
    if (e.ctrlKey || e.metaKey || e.altKey || e.isComposing || help.open) return;
    if (e.target.closest("input, select, textarea")) {
      if (e.key === "Escape") e.target.blur();
      return;
    }
    const afterPrefix = Date.now() - prefix < 1500;
    prefix = 0;
    const section = afterPrefix && document.querySelector(`nav a[data-key="${CSS.escape(e.key)}"]`);
    if (section) section.click();
    else if (e.key === "g") prefix = Date.now();
    else if (Object.hasOwn(actions, e.key)) actions[e.key]();
    else return;
    e.preventDefault();
  });
}

document.addEventListener("DOMContentLoaded", () => {
  const [themeButton, keysButton] = ["theme", "keys"].map((id) => document.getElementById(id));
  const help = document.getElementById("help");
  themeButton.hidden = keysButton.hidden = false;
  applyTheme(theme());
  themeButton.addEventListener("click", nextTheme);
  keysButton.addEventListener("click", () => help.showModal());
  for (const select of document.querySelectorAll("form.filter select")) {
    select.addEventListener("change", () => select.form.requestSubmit());
  }
  const log = document.querySelector("[data-log]");
  if (log) log.scrollTop = log.scrollHeight;
  keys(document.getElementById("search"), help);
  actionForms();
  showAges();
  setInterval(showAges, 1000);
  live(document.getElementById("content"));
});
