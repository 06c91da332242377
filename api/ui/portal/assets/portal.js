// Live updates, keys and the search dialog. Every page also works without this script.

// Begins the addresses of a cluster's pages in the portal of a region.
const base = document.documentElement.dataset.base ?? '';
const main = () => document.getElementById('main');
const status = document.getElementById('live');
const isTyping = (element) => element.matches('input:not([type="checkbox"]), textarea, select, [contenteditable], .code');

// Live updates: the event stream says that a table changed, the page then asks for itself again.

let stream = null;
let updated = Date.now();
let isBusy = false;
let isDirty = false;
let retry = 1000;

/** Makes `from` look like `to`. Rows are matched by key, so that focus, selection and open menus stay. */
function morph(from, to) {
  if (from.nodeType !== to.nodeType || from.nodeName !== to.nodeName) return from.replaceWith(to);
  if (from.nodeType !== Node.ELEMENT_NODE) {
    if (from.data !== to.data) from.data = to.data;
    return;
  }
  // Drawn by a script.
  if (from.matches('canvas, [data-keep]')) return;
  const isMine = from === document.activeElement && isTyping(from);
  for (const { name } of [...from.attributes]) {
    if (!to.hasAttribute(name) && !(name === 'open' && from.matches('details')) && !(name === 'class' && from.matches('tr'))) from.removeAttribute(name);
  }
  for (const { name, value } of [...to.attributes]) {
    if (from.getAttribute(name) !== value && !isMine) from.setAttribute(name, value);
  }
  if (from.matches('textarea, select, details.choose[open]') || isMine) return;
  const keyed = new Map();
  for (const child of from.children) if (child.dataset.key) keyed.set(child.dataset.key, child);
  let old = from.firstChild;
  for (const child of [...to.childNodes]) {
    const key = child.dataset?.key;
    const match = key === undefined ? old : keyed.get(key);
    if (key !== undefined && !match) {
      child.classList.add('new');
      from.insertBefore(child, old);
    } else if (!match || (key === undefined && match.dataset?.key)) {
      from.insertBefore(child, old);
    } else {
      if (match === old) old = old.nextSibling;
      else from.insertBefore(match, old);
      morph(match, child);
    }
  }
  while (old) {
    const next = old.nextSibling;
    old.remove();
    old = next;
  }
}

function say(text, isOff) {
  if (status.textContent !== text) status.textContent = text;
  status.classList.toggle('off', Boolean(isOff));
}

function signedOut() {
  stream?.close();
  stream = null;
  say('', true);
  const link = document.createElement('a');
  link.href = '/sign-in?next=' + encodeURIComponent(location.pathname + location.search);
  link.textContent = 'Signed out: sign in again';
  status.append(link);
}

/** Asks for the page at the present address and shows it. Returns whether the server answered. */
async function refresh() {
  if (isBusy) {
    isDirty = true;
    return true;
  }
  isBusy = true;
  const url = location.href;
  try {
    const response = await fetch(url, { headers: { 'X-Fragment': '1' }, cache: 'no-store' });
    if (response.status === 401) {
      signedOut();
      return true;
    }
    const next = new DOMParser().parseFromString(await response.text(), 'text/html').getElementById('main');
    if (!next || url !== location.href) return true;
    const isOther = main().dataset.live !== next.dataset.live;
    morph(main(), next);
    updated = Date.now();
    document.dispatchEvent(new Event('portal:updated'));
    if (isOther) connect();
    return true;
  } catch {
    return false;
  } finally {
    isBusy = false;
    if (isDirty) {
      isDirty = false;
      refresh();
    }
  }
}

function connect() {
  stream?.close();
  stream = null;
  const tables = main()?.dataset.live;
  // Browsers open six connections to a server: a hidden tab holds none.
  if (!tables || document.hidden) return;
  const opened = new EventSource(`${base}/live?${tables}`);
  stream = opened;
  opened.onopen = () => {
    retry = 1000;
    say('Live');
    refresh();
  };
  opened.addEventListener('changed', refresh);
  opened.onerror = () => {
    if (stream !== opened) return;
    opened.close();
    stream = null;
    lost();
  };
}

/** The stream ended: shows how old the data is, and tries again with growing, random pauses. */
async function lost() {
  const at = new Date(updated).toLocaleTimeString();
  say(`Not connected · data of ${at}`, true);
  await new Promise((done) => setTimeout(done, retry * (0.5 + Math.random())));
  retry = Math.min(retry * 2, 30000);
  if (document.hidden || stream) return;
  if (!(await refresh())) return lost();
  if (!status.querySelector('a')) connect();
}

document.addEventListener('visibilitychange', connect);
if (status) connect();

// Filter while typing, and forms that only change the address.

let typing = 0;
document.addEventListener('input', (event) => {
  const form = event.target.closest('form[data-live-form]');
  if (!form || event.target.closest('details')) return;
  clearTimeout(typing);
  typing = setTimeout(() => {
    const query = new URLSearchParams([...new FormData(form)].filter(([name, value]) => value && name !== 'shown'));
    history.replaceState(null, '', form.action.split('?')[0] + (query.size ? '?' + query : ''));
    refresh();
  }, 150);
});

document.addEventListener('click', (event) => {
  for (const open of document.querySelectorAll('details.choose[open]')) if (!open.contains(event.target)) open.open = false;
});

// Theme: a cookie, so that the server sends the page in the right colours.

document.querySelector('.theme')?.addEventListener('click', () => {
  const root = document.documentElement;
  const isDark = root.dataset.theme ? root.dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  root.dataset.theme = isDark ? 'light' : 'dark';
  document.cookie = `theme=${root.dataset.theme}; path=/; max-age=31536000; samesite=lax`;
  document.dispatchEvent(new Event('portal:theme'));
});

const menu = document.querySelector('.menu');
menu?.addEventListener('click', () => {
  menu.setAttribute('aria-expanded', document.body.classList.toggle('has-menu'));
});

// Times in words of this place, on hover.
document.addEventListener('mouseover', (event) => {
  const time = event.target.closest?.('time[datetime]');
  if (time) time.title = `${new Date(time.dateTime).toLocaleString()} · ${time.dateTime} UTC`.replace('Z UTC', ' UTC');
});

// Search.

const search = document.getElementById('search');
const searchInput = search?.querySelector('input');
const results = search?.querySelector('.results');
let asked = 0;

function openSearch(text = '') {
  searchInput.value = text;
  results.replaceChildren();
  search.showModal();
  searchInput.focus();
  if (text) find();
}

async function find() {
  const number = ++asked;
  try {
    const response = await fetch(`${base}/search?part=1&q=` + encodeURIComponent(searchInput.value), { headers: { 'X-Fragment': '1' } });
    if (response.status === 401) return signedOut();
    const found = new DOMParser().parseFromString(await response.text(), 'text/html').body;
    if (number === asked) results.replaceChildren(...found.childNodes);
  } catch {
    if (number === asked) results.textContent = 'The server does not answer.';
  }
}

searchInput?.addEventListener('input', find);
search?.addEventListener('keydown', (event) => {
  const links = [...results.querySelectorAll('a')];
  const at = links.indexOf(document.activeElement);
  if (event.key === 'Enter' && at < 0) {
    event.preventDefault();
    links[0]?.click();
  } else if (event.key === 'ArrowDown' || event.key === 'ArrowUp') {
    event.preventDefault();
    const next = at + (event.key === 'ArrowDown' ? 1 : -1);
    (links[next] ?? (next < 0 ? searchInput : links.at(-1)))?.focus();
  }
});
// By keyboard the field of the header stays a plain form: a dialog on focus would be a trap.
document.querySelector('.find input')?.addEventListener('click', (event) => {
  event.target.blur();
  openSearch(event.target.value);
});
for (const dialog of document.querySelectorAll('dialog')) {
  dialog.addEventListener('click', (event) => event.target === dialog && dialog.close());
}

// Keys.

let isGoing = false;
let current = null;

const rows = () => [...document.querySelectorAll('main .grid tbody tr')].filter((row) => row.querySelector('a'));

function move(step) {
  const all = rows();
  const at = all.findIndex((row) => row.dataset.key === current);
  const row = all[Math.max(0, Math.min(all.length - 1, at < 0 ? 0 : at + step))];
  if (!row) return;
  current = row.dataset.key;
  mark();
  row.querySelector('a').focus();
}

function mark() {
  for (const row of rows()) row.classList.toggle('at', row.dataset.key === current);
}
document.addEventListener('portal:updated', mark);

/** Opens a tab of the page's object, or of the chosen row's. */
function tab(name) {
  const own = document.querySelector(`.tabs a[data-tab="${name}"]`);
  const row = rows().find((each) => each.dataset.key === current);
  const link = [...(row?.querySelectorAll('a') ?? [])].find((each) => each.pathname.startsWith(`${base}/object/`));
  if (own) own.click();
  else if (link) location.href = `${link.pathname}?tab=${name}`;
}

document.addEventListener('keydown', (event) => {
  if (event.key.toLowerCase() === 'k' && (event.ctrlKey || event.metaKey)) {
    event.preventDefault();
    if (search && !search.open) openSearch();
    return;
  }
  if (event.key === 'Escape' && isTyping(event.target) && !event.target.closest('dialog')) event.target.blur();
  if (event.ctrlKey || event.metaKey || event.altKey || isTyping(event.target) || document.querySelector('dialog[open]')) return;
  if (isGoing) {
    isGoing = false;
    if (/^[a-z]$/.test(event.key)) document.querySelector(`#nav a[data-go="${event.key}"]`)?.click();
    return;
  }
  const action = {
    '/': () => document.getElementById('filter')?.focus(),
    '?': () => document.getElementById('help')?.showModal(),
    j: () => move(1),
    k: () => move(-1),
    l: () => tab('logs'),
    y: () => tab('yaml'),
    e: () => tab('edit'),
    u: () => tab('usage'),
    s: () => tab('shell'),
    x: () => rows().find((row) => row.dataset.key === current)?.querySelector('input[name="o"]')?.click(),
    g: () => (isGoing = true),
  }[event.key];
  if (action) {
    event.preventDefault();
    action();
  }
});

function selectAll(isSelected) {
  for (const box of document.querySelectorAll('input[name="o"]')) box.checked = isSelected;
}
document.addEventListener('change', (event) => event.target.id === 'all' && selectAll(event.target.checked));

// The page takes input before this script has arrived.
if (document.getElementById('all')?.checked) selectAll(true);
for (const field of document.querySelectorAll('form[data-live-form] input:not([type="checkbox"])')) {
  if (field.value !== field.defaultValue) field.dispatchEvent(new Event('input', { bubbles: true }));
}

// Queries: Ctrl Enter runs them.
document.getElementById('query')?.addEventListener('keydown', (event) => {
  if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) event.target.form.requestSubmit();
});

// Sign-in: the chosen file is put into the form.
document.getElementById('file')?.addEventListener('change', async (event) => {
  document.getElementById('credentials').value = await event.target.files[0].text();
});

// Logs: new lines at the end, as long as the end is in view.

const log = document.getElementById('log');
if (log) {
  log.scrollTop = log.scrollHeight;
  if (log.dataset.follow) follow();
}

/** Shows new lines. A stream ends with its containers, and is opened again for those that follow. */
function follow() {
  const last = new Map();
  let newest = '';
  let pause = 1000;
  const note = (pod, time) => {
    last.set(pod, time);
    if (time > newest) newest = time;
  };
  for (const line of log.children) note(line.querySelector('b').textContent, line.querySelector('time').title);

  function append([time, pod, text]) {
    if (time <= (last.get(pod) ?? '')) return;
    note(pod, time);
    if (!text.toLowerCase().includes(log.dataset.filter)) return;
    const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 40;
    const line = document.createElement('div');
    const [clock, name] = [document.createElement('time'), document.createElement('b')];
    clock.textContent = time.slice(11, 23);
    clock.title = time;
    name.textContent = pod;
    line.append(clock, ' ', name, ' ', text);
    log.append(line);
    while (log.childElementCount > 100000) log.firstElementChild.remove();
    if (isAtEnd) log.scrollTop = log.scrollHeight;
  }

  async function open() {
    if (document.hidden) return document.addEventListener('visibilitychange', open, { once: true });
    const lines = new EventSource(`${log.dataset.follow}&since=${encodeURIComponent(newest)}`);
    addEventListener('pagehide', () => lines.close());
    lines.onopen = () => say('Live');
    lines.addEventListener('line', (event) => {
      pause = 1000;
      append(JSON.parse(event.data));
    });
    lines.onerror = async () => {
      lines.close();
      const answer = await fetch(`${base}/kinds`, { headers: { 'X-Fragment': '1' } }).catch(() => null);
      if (answer?.status === 401) return signedOut();
      say(answer ? 'No container is writing' : 'Not connected', !answer);
      setTimeout(open, pause * (0.5 + Math.random()));
      pause = Math.min(pause * 2, 15000);
    };
  }
  open();
}

for (const part of ['map', 'terminal', 'editor'].map((id) => document.getElementById(id))) {
  if (part) import(part.dataset.script).then((module) => module.start(part));
}
