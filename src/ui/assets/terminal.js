// A terminal in a task. The agent emulates it, and sends pictures of its screen.

const [screen, input, status] = document.getElementById("terminal").children;
const KEYS = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", Delete: "\x1b[3~", PageUp: "\x1b[5~", PageDown: "\x1b[6~",
};
const ARROWS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };
const CELLS_MAX = 300;
let socket = null;
let arrows = "[";

function send(message) {
  if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message));
}

function type(text) {
  const bytes = Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte));
  send({ stdin: { data: btoa(bytes.join("")) } });
}

function resize() {
  const style = getComputedStyle(screen);
  const canvas = document.createElement("canvas").getContext("2d");
  canvas.font = `${style.fontSize} ${style.fontFamily}`;
  const cells = (room, padding, cell) => Math.min(CELLS_MAX, Math.floor((room - 2 * parseFloat(padding)) / cell));
  const width = cells(screen.clientWidth, style.paddingLeft, canvas.measureText("0").width);
  const height = cells(screen.clientHeight, style.paddingTop, parseFloat(style.lineHeight));
  send({ tty_size: { width, height } });
}

function show(data) {
  const picture = JSON.parse(new TextDecoder().decode(Uint8Array.from(atob(data), (c) => c.charCodeAt(0))));
  const atEnd = screen.scrollHeight - screen.scrollTop - screen.clientHeight < 24;
  const span = ([className, textContent]) => Object.assign(document.createElement("span"), { className, textContent });
  screen.replaceChildren(...picture.spans.map(span));
  if (atEnd) screen.scrollTop = screen.scrollHeight;
  arrows = picture.arrows;
}

export function open(path) {
  if (socket) Object.assign(socket, { onclose: null, onmessage: null }).close();
  let end = "The connection was lost.";
  screen.replaceChildren();
  status.textContent = "Connecting…";
  screen.scrollIntoView({ block: "nearest" });
  socket = new WebSocket(location.origin.replace("http", "ws") + path);
  socket.onopen = () => { status.textContent = "Connected. Shift+Tab leaves the terminal."; resize(); input.focus(); };
  socket.onclose = ({ reason }) => { status.textContent = reason || end; };
  socket.onmessage = ({ data }) => {
    const { stdout, result } = JSON.parse(data);
    if (stdout?.data) show(stdout.data);
    if (result) end = `Ended with exit code ${result.exit_code ?? 0}.`;
  };
}

// What a key sends, unless it is text or belongs to the browser.
function sequence({ key, ctrlKey, shiftKey, altKey, metaKey, isComposing }) {
  if (isComposing || altKey || metaKey || (shiftKey && (ctrlKey || key === "Tab"))) return null;
  if (ctrlKey && /^[a-uw-z[\\\]]$/.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  return KEYS[key] ?? (ARROWS[key] && `\x1b${arrows}${ARROWS[key]}`);
}

function flush(e) {
  if (e.isComposing) return;
  type(input.value.replaceAll("\n", "\r"));
  input.value = "";
}

input.addEventListener("keydown", (e) => {
  const text = sequence(e);
  if (!text) return;
  e.preventDefault();
  e.stopPropagation();
  type(text);
});
input.addEventListener("input", flush);
input.addEventListener("compositionend", flush);
screen.addEventListener("click", () => { if (getSelection().isCollapsed) input.focus(); });
new ResizeObserver(resize).observe(screen);
