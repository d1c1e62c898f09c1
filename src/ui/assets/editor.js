// The editor of job files: shows mistakes while the user types, and loads a file.

const [job, file, mistakes] = ["job", "file", "mistakes"].map((id) => document.getElementById(id));
const PAUSE = 400; // ms without a key before the text is checked
let timer = null;
let edits = 0;

async function check() {
  const sent = edits;
  const body = new URLSearchParams(new FormData(job.form));
  body.set("action", "check");
  const page = await fetch(job.form.getAttribute("action"), { method: "POST", body }).then((r) => r.text(), () => "");
  const found = new DOMParser().parseFromString(page, "text/html").getElementById(mistakes.id);
  if (sent === edits) mistakes.replaceChildren(...(found?.childNodes ?? ["The agent could not check the file."]));
}

function edited() {
  edits += 1;
  job.form.querySelector("button[value=run]")?.remove(); // the plan is for another text
  clearTimeout(timer);
  timer = setTimeout(check, PAUSE);
}

job.form.addEventListener("input", edited);
file.parentElement.hidden = false;
file.addEventListener("change", async () => {
  if (!file.files.length) return;
  const bytes = new Uint8Array(await file.files[0].arrayBuffer());
  job.value = new TextDecoder({ 0xff: "utf-16le", 0xfe: "utf-16be" }[bytes[0]]).decode(bytes);
  edited();
});
mistakes.addEventListener("click", ({ target }) => {
  const number = target.dataset.line;
  if (!number) return;
  const lines = job.value.split("\n").slice(0, number);
  const end = lines.join("\n").length;
  job.setSelectionRange(end - lines.at(-1).length, end);
  job.focus();
});
