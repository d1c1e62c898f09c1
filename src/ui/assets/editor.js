// The editor of job files: shows mistakes while the user types, and loads a file.

const [job, file, mistakes, numbers] = ["job", "file", "mistakes", "numbers"].map((id) => document.getElementById(id));
const PAUSE = 400; // ms without a key before the text is checked
let timer = null;
let edits = 0;

// Numbers the lines behind the text, and marks those with a mistake.
function number() {
  const wrong = [...mistakes.querySelectorAll("[data-line]")].map((button) => Number(button.dataset.line));
  const row = (_, at) => Object.assign(document.createElement("div"), {
    textContent: at + 1, className: wrong.includes(at + 1) ? "bad" : "",
  });
  numbers.replaceChildren(...job.value.split("\n").map(row));
  numbers.scrollTop = job.scrollTop;
}

async function check() {
  const sent = edits;
  const body = new URLSearchParams(new FormData(job.form));
  body.set("action", "check");
  const page = await fetch(job.form.getAttribute("action"), { method: "POST", body }).then((r) => r.text(), () => "");
  const found = new DOMParser().parseFromString(page, "text/html").getElementById(mistakes.id);
  if (sent !== edits) return;
  mistakes.replaceChildren(...(found?.childNodes ?? ["The agent could not check the file."]));
  number();
}

function edited() {
  edits += 1;
  document.getElementById("plan")?.remove(); // it is for another text
  job.form.querySelector("button[value=plan]").className = "main";
  number();
  clearTimeout(timer);
  timer = setTimeout(check, PAUSE);
}

job.form.addEventListener("input", edited);
job.addEventListener("scroll", () => { numbers.scrollTop = job.scrollTop; });
number();
file.parentElement.hidden = false;
file.addEventListener("change", async () => {
  if (!file.files.length) return;
  const bytes = new Uint8Array(await file.files[0].arrayBuffer());
  job.value = new TextDecoder({ 0xff: "utf-16le", 0xfe: "utf-16be" }[bytes[0]]).decode(bytes);
  edited();
});
mistakes.addEventListener("click", ({ target }) => {
  if (!target.dataset.line) return;
  const lines = job.value.split("\n").slice(0, target.dataset.line);
  const end = lines.join("\n").length;
  job.setSelectionRange(end - lines.at(-1).length, end);
  job.focus();
  job.scrollTop = numbers.children[lines.length - 1].offsetTop - job.clientHeight / 2;
});
