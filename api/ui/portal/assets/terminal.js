// A terminal for the shell page: the sequences of xterm that shells, editors and pagers use.

const SCROLLBACK = 5000;
const [STDIN, STDOUT, STDERR, STATUS, RESIZE] = [0, 1, 2, 3, 4];
const KEYS = {
  Enter: '\r', Backspace: '\x7f', Tab: '\t', Escape: '\x1b', Delete: '\x1b[3~', Insert: '\x1b[2~',
  PageUp: '\x1b[5~', PageDown: '\x1b[6~', Home: '\x1b[H', End: '\x1b[F',
  F1: '\x1bOP', F2: '\x1bOQ', F3: '\x1bOR', F4: '\x1bOS', F5: '\x1b[15~', F6: '\x1b[17~', F7: '\x1b[18~', F8: '\x1b[19~',
  F9: '\x1b[20~', F10: '\x1b[21~', F11: '\x1b[23~', F12: '\x1b[24~',
};
const ARROWS = { ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D' };

/** What a program has written, as lines of cells `[text, style]`. */
export class Screen {
  constructor(columns, rows, answer = () => {}) {
    Object.assign(this, { columns, rows, answer, style: '', x: 0, y: 0, saved: null, other: null, state: '', cursor: true, keypad: false });
    this.past = [];
    this.kept = 0;
    this.lines = Array.from({ length: rows }, () => []);
    [this.top, this.bottom] = [0, rows - 1];
  }

  resize(columns, rows) {
    while (this.lines.length > rows) {
      if (this.y > 0) {
        this.keep(this.lines.shift());
        this.y--;
      } else this.lines.pop();
    }
    while (this.lines.length < rows) this.lines.push([]);
    Object.assign(this, { columns, rows, top: 0, bottom: rows - 1, x: Math.min(this.x, columns - 1) });
  }

  keep(line) {
    if (this.other) return;
    this.past.push(line);
    this.kept++;
    if (this.past.length > SCROLLBACK) this.past.shift();
  }

  scroll(count) {
    for (; count > 0; count--) {
      const [gone] = this.lines.splice(this.top, 1);
      if (this.top === 0) this.keep(gone);
      this.lines.splice(this.bottom, 0, []);
    }
    for (; count < 0; count++) {
      this.lines.splice(this.bottom, 1);
      this.lines.splice(this.top, 0, []);
    }
  }

  feed() {
    if (this.y === this.bottom) this.scroll(1);
    else if (this.y < this.rows - 1) this.y++;
  }

  put(letter) {
    if (this.x >= this.columns) {
      this.x = 0;
      this.feed();
    }
    const line = this.lines[this.y];
    while (line.length < this.x) line.push([' ', '']);
    line[this.x++] = [letter, this.style];
  }

  write(text) {
    for (const letter of text) {
      if (this.state) {
        this.state += letter;
        this.sequence();
      } else if (letter === '\x1b') this.state = letter;
      else if (letter === '\n' || letter === '\v' || letter === '\f') this.feed();
      else if (letter === '\r') this.x = 0;
      else if (letter === '\b') this.x = Math.max(0, Math.min(this.x, this.columns) - 1);
      else if (letter === '\t') this.x = Math.min(this.columns - 1, (this.x >> 3 << 3) + 8);
      else if (letter >= ' ' && letter !== '\x7f') this.put(letter);
    }
  }

  sequence() {
    const text = this.state;
    const done = () => (this.state = '');
    if (text[1] === '[') {
      const control = /^\x1b\[([?>=!]?)([\d;:]*)[ -/]*([@-~])$/.exec(text);
      if (control) {
        done();
        this.control(control[1], control[2].split(/[;:]/).map(Number), control[3]);
      } else if (text.length > 64) done();
    } else if (text[1] === ']' || text[1] === 'P' || text[1] === '_') {
      // Titles and other texts for the window are left out.
      if (text.endsWith('\x07') || text.endsWith('\x1b\\') || text.length > 4096) done();
    } else if ('()*+#%'.includes(text[1])) {
      if (text.length > 2) done();
    } else if (text.length > 1) {
      done();
      const action = {
        7: () => (this.saved = [this.x, this.y, this.style]),
        8: () => ([this.x, this.y, this.style] = this.saved ?? [0, 0, '']),
        D: () => this.feed(),
        E: () => ((this.x = 0), this.feed()),
        M: () => (this.y === this.top ? this.scroll(-1) : (this.y = Math.max(0, this.y - 1))),
        c: () => Object.assign(this, new Screen(this.columns, this.rows, this.answer), { past: this.past, kept: this.kept }),
      }[text[1]];
      action?.();
    }
  }

  control(mark, numbers, letter) {
    const count = Math.max(1, Math.min(numbers[0] || 1, 10000));
    const line = this.lines[this.y];
    const at = (x, y) => {
      this.x = Math.max(0, Math.min(this.columns - 1, x));
      this.y = Math.max(0, Math.min(this.rows - 1, y));
    };
    const blank = (from, to) => {
      for (let x = from; x < to; x++) line[x] = [' ', ''];
      for (let x = 0; x < from; x++) line[x] ??= [' ', ''];
    };
    if (mark === '?') {
      if (letter === 'h' || letter === 'l') numbers.forEach((number) => this.mode(number, letter === 'h'));
      return;
    }
    if (mark) return;
    const action = {
      A: () => at(this.x, this.y - count),
      B: () => at(this.x, this.y + count),
      C: () => at(this.x + count, this.y),
      D: () => at(this.x - count, this.y),
      E: () => at(0, this.y + count),
      F: () => at(0, this.y - count),
      G: () => at(count - 1, this.y),
      d: () => at(this.x, count - 1),
      H: () => at((numbers[1] || 1) - 1, (numbers[0] || 1) - 1),
      f: () => at((numbers[1] || 1) - 1, (numbers[0] || 1) - 1),
      J: () => {
        if (numbers[0] >= 2) this.lines = this.lines.map(() => []);
        else if (numbers[0] === 1) {
          for (let y = 0; y < this.y; y++) this.lines[y] = [];
          blank(0, this.x + 1);
        } else {
          line.length = Math.min(line.length, this.x);
          for (let y = this.y + 1; y < this.rows; y++) this.lines[y] = [];
        }
      },
      K: () => {
        if (numbers[0] === 2) this.lines[this.y] = [];
        else if (numbers[0] === 1) blank(0, this.x + 1);
        else line.length = Math.min(line.length, this.x);
      },
      X: () => blank(this.x, Math.min(this.columns, this.x + count)),
      P: () => line.splice(this.x, count),
      '@': () => this.x < line.length && line.splice(this.x, 0, ...Array.from({ length: Math.min(count, this.columns) }, () => [' ', ''])),
      L: () => this.within(this.y, () => this.scroll(-Math.min(count, this.rows))),
      M: () => this.within(this.y, () => this.scroll(Math.min(count, this.rows))),
      S: () => this.scroll(Math.min(count, this.rows)),
      T: () => this.scroll(-Math.min(count, this.rows)),
      r: () => {
        [this.top, this.bottom] = [(numbers[0] || 1) - 1, Math.min(numbers[1] || this.rows, this.rows) - 1];
        if (this.top >= this.bottom) [this.top, this.bottom] = [0, this.rows - 1];
        at(0, 0);
      },
      s: () => (this.saved = [this.x, this.y, this.style]),
      u: () => ([this.x, this.y, this.style] = this.saved ?? [0, 0, '']),
      m: () => this.paint(numbers),
      n: () => numbers[0] === 6 && this.answer(`\x1b[${this.y + 1};${Math.min(this.x, this.columns - 1) + 1}R`),
      c: () => this.answer('\x1b[?1;2c'),
    }[letter];
    action?.();
  }

  /** Runs `change` on the lines from `top` to the end of the region. */
  within(top, change) {
    if (top < this.top || top > this.bottom) return;
    const [before, other] = [this.top, this.other];
    // Lines that an editor deletes are no history.
    [this.top, this.other] = [top, this.other ?? []];
    change();
    [this.top, this.other] = [before, other];
  }

  mode(number, isOn) {
    if (number === 1) this.keypad = isOn;
    else if (number === 25) this.cursor = isOn;
    else if ([47, 1047, 1049].includes(number) && isOn !== Boolean(this.other)) {
      if (isOn) {
        this.other = [this.lines, this.x, this.y];
        this.lines = Array.from({ length: this.rows }, () => []);
      } else {
        [this.lines, this.x, this.y] = this.other;
        this.other = null;
        this.resize(this.columns, this.rows);
      }
    }
  }

  /** Colours and weights become classes; the colours of the theme keep them readable. */
  paint(numbers) {
    const classes = new Set(this.style.split(' ').filter(Boolean));
    const drop = (prefix) => [...classes].filter((name) => name.startsWith(prefix)).forEach((name) => classes.delete(name));
    for (let at = 0; at < numbers.length; at++) {
      const number = numbers[at];
      if (number === 0) classes.clear();
      else if (number === 1) classes.add('bold');
      else if (number === 4) classes.add('under');
      else if (number === 7) classes.add('inverse');
      else if (number === 22) classes.delete('bold');
      else if (number === 24) classes.delete('under');
      else if (number === 27) classes.delete('inverse');
      else if (number === 38 || number === 48) {
        const prefix = number === 38 ? 'f' : 'b';
        drop(prefix + '-');
        // Of the 256 colours the first 16 have names; the others are shown as plain text.
        if (numbers[at + 1] === 5 && numbers[at + 2] < 16) classes.add(`${prefix}-${numbers[at + 2] % 8}`);
        at += numbers[at + 1] === 5 ? 2 : 4;
      } else if (number === 39) drop('f-');
      else if (number === 49) drop('b-');
      else for (const [from, prefix] of [[30, 'f'], [90, 'f'], [40, 'b'], [100, 'b']]) {
        if (number < from || number > from + 7) continue;
        drop(prefix + '-');
        classes.add(`${prefix}-${number - from}`);
      }
    }
    this.style = [...classes].join(' ');
  }
}

function element(line, cursor) {
  const row = document.createElement('div');
  const cells = cursor === null ? line : [...line];
  if (cursor !== null) {
    while (cells.length <= cursor) cells.push([' ', '']);
    cells[cursor] = [cells[cursor][0], cells[cursor][1] + ' cursor'];
  }
  let span = null;
  let style = null;
  for (const [text, own] of cells) {
    if (own !== style) {
      span = row.appendChild(document.createElement('span'));
      span.className = own;
      style = own;
    }
    span.append(text);
  }
  row.normalize();
  if (!cells.length) row.append('\u00a0');
  return row;
}

/** Connects a page's terminal with its process. */
export function start(host) {
  const ended = document.getElementById('ended');
  const socket = new WebSocket(host.dataset.socket.replace(/^/, location.origin.replace('http', 'ws')), 'v5.channel.k8s.io');
  socket.binaryType = 'arraybuffer';
  const encoder = new TextEncoder();
  const decoder = new TextDecoder();
  const send = (channel, text) => {
    if (socket.readyState !== WebSocket.OPEN) return;
    const data = encoder.encode(text);
    const message = new Uint8Array(data.length + 1);
    message[0] = channel;
    message.set(data, 1);
    socket.send(message);
  };
  // Keyboards of phones and input methods write into text fields only.
  const input = host.querySelector('textarea');
  const past = host.appendChild(document.createElement('div'));
  const present = host.appendChild(document.createElement('div'));
  const screen = new Screen(80, 24, (text) => send(STDIN, text));
  let [drawn, isDue] = [0, false];

  function draw() {
    isDue = false;
    const isAtEnd = host.scrollHeight - host.scrollTop - host.clientHeight < 40;
    const recent = Math.min(screen.kept - drawn, screen.past.length);
    if (recent > 0) past.append(...screen.past.slice(-recent).map((line) => element(line, null)));
    drawn = screen.kept;
    while (past.childElementCount > SCROLLBACK) past.firstElementChild.remove();
    present.replaceChildren(...screen.lines.map((line, y) => element(line, screen.cursor && y === screen.y ? Math.min(screen.x, screen.columns - 1) : null)));
    if (isAtEnd) host.scrollTop = host.scrollHeight;
  }
  const update = () => {
    if (!isDue) requestAnimationFrame(draw);
    isDue = true;
  };

  function fit() {
    const probe = present.appendChild(document.createElement('span'));
    probe.textContent = 'm'.repeat(50);
    const { width, height } = probe.getBoundingClientRect();
    probe.remove();
    const style = getComputedStyle(host);
    const columns = Math.max(20, Math.floor((host.clientWidth - parseFloat(style.paddingLeft) * 2) / (width / 50)));
    const rows = Math.max(5, Math.floor((host.clientHeight - parseFloat(style.paddingTop) * 2) / Math.max(height, parseFloat(style.lineHeight))));
    screen.resize(columns, rows);
    send(RESIZE, JSON.stringify({ Width: columns, Height: rows }));
    update();
  }

  const end = (text) => {
    if (!ended.textContent) ended.textContent = text;
    host.classList.add('ended');
  };
  socket.onopen = () => {
    // The size first: programs ask for it when they start.
    fit();
    new ResizeObserver(fit).observe(host);
    input.focus({ preventScroll: true });
  };
  socket.onmessage = ({ data }) => {
    const [channel] = new Uint8Array(data, 0, 1);
    const text = decoder.decode(new Uint8Array(data, 1), { stream: channel === STDOUT });
    if (channel === STDOUT || channel === STDERR) {
      screen.write(text);
      update();
    } else if (channel === STATUS && text) {
      const status = JSON.parse(text);
      end(status.status === 'Success' ? 'The program has ended.' : `The program has ended: ${status.message}`);
    }
  };
  socket.onclose = () => end('The connection has ended.');
  addEventListener('pagehide', () => socket.close());

  host.addEventListener('click', () => String(getSelection()) || input.focus({ preventScroll: true }));
  host.addEventListener('keydown', (event) => {
    event.stopPropagation();
    if (event.key === 'Escape' && event.ctrlKey && event.shiftKey) return input.blur();
    const isCopy = event.key.toLowerCase() === 'c' && (event.metaKey || (event.ctrlKey && (event.shiftKey || String(getSelection()))));
    if (isCopy || event.metaKey || event.isComposing || (event.ctrlKey && event.key.toLowerCase() === 'v')) return;
    let text = KEYS[event.key];
    if (ARROWS[event.key]) text = (screen.keypad ? '\x1bO' : '\x1b[') + ARROWS[event.key];
    else if (event.key.length === 1 && event.ctrlKey !== event.altKey) {
      text = event.ctrlKey ? String.fromCharCode(event.key.toUpperCase().charCodeAt(0) & 31) : '\x1b' + event.key;
    }
    if (text === undefined) return;
    event.preventDefault();
    send(STDIN, text);
  });
  // All other letters, and what is pasted.
  input.addEventListener('input', (event) => {
    if (event.isComposing) return;
    send(STDIN, input.value.replace(/\r?\n/g, '\r'));
    input.value = '';
  });
  input.addEventListener('compositionend', () => {
    send(STDIN, input.value);
    input.value = '';
  });
}
