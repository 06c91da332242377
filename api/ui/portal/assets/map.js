// The node map: one canvas for any number of nodes. The server sends one byte a node, the fullest first.

const GAP = 16;
const MARK = 10;
const TITLE = 20;

/** Draws the map of an element, and again when data, theme or size change. */
export function start(box) {
  const canvas = box.querySelector('canvas');
  const text = box.querySelector('#node');
  let groups = [];
  let states = new Uint8Array();
  let places = [];

  async function load() {
    const response = await fetch(box.dataset.map, { headers: { 'X-Fragment': '1' } }).catch(() => null);
    if (!response?.ok) return;
    const bytes = new Uint8Array(await response.arrayBuffer());
    const end = bytes.indexOf(10);
    groups = JSON.parse(new TextDecoder().decode(bytes.subarray(0, end)));
    states = bytes.subarray(end + 1);
    draw();
  }

  function draw() {
    const scale = devicePixelRatio || 1;
    const width = canvas.clientWidth;
    // The fewer nodes there are, the larger are their cells.
    const cell = states.length <= 100 ? 32 : states.length <= 500 ? (width > 600 ? 24 : 16) : states.length <= 4000 ? 10 : states.length <= 20000 ? 4 : 2;
    const columns = Math.max(1, Math.min(groups.length, Math.floor((width + GAP) / (180 + GAP))));
    const wide = Math.floor((width - GAP * (columns - 1)) / columns);
    const heights = Array(columns).fill(0);
    places = [];
    let first = 0;
    for (const [name, count] of groups) {
      let marks = 0;
      while (marks < count && states[first + marks] > 200) marks++;
      const size = Math.max(MARK, cell);
      const [perMark, perCell] = [Math.floor(wide / size), Math.floor(wide / cell)];
      const column = heights.indexOf(Math.min(...heights));
      const place = { name, count, first, marks, size, perMark, perCell, x: column * (wide + GAP), y: heights[column] + TITLE };
      place.cells = place.y + (marks ? Math.ceil(marks / perMark) * size + 3 : 0);
      heights[column] = place.cells + Math.ceil((count - marks) / perCell) * cell + GAP;
      places.push({ ...place, cell });
      first += count;
    }
    const height = Math.max(...heights, TITLE);
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(height * scale);
    canvas.style.height = `${height}px`;
    paint(canvas.getContext('2d'), scale);
  }

  function paint(context, scale) {
    const style = getComputedStyle(canvas);
    const probe = document.createElement('i');
    canvas.after(probe);
    // Colours with light-dark() are known only as the colour of an element.
    const colour = (name) => {
      probe.style.color = `var(${name})`;
      return getComputedStyle(probe).color;
    };
    const loads = [0, 1, 2, 3, 4].map((step) => colour(`--load-${step}`));
    const marks = { 255: colour('--map-down'), 254: colour('--map-risk'), 253: colour('--text') };
    const [strong, muted] = [colour('--text'), colour('--muted')];
    probe.remove();
    context.scale(scale, scale);
    for (const place of places) {
      context.font = `600 12px ${style.fontFamily}`;
      context.fillStyle = strong;
      context.fillText(place.name, place.x, place.y - 6);
      const end = context.measureText(place.name).width;
      context.font = `11px ${style.fontFamily}`;
      context.fillStyle = muted;
      context.fillText(place.count.toLocaleString('en'), place.x + end + 6, place.y - 6);
      for (let at = 0; at < place.marks; at++) {
        const [x, y] = [place.x + (at % place.perMark) * place.size, place.y + Math.floor(at / place.perMark) * place.size];
        context.fillStyle = context.strokeStyle = marks[states[place.first + at]];
        shape(context, states[place.first + at], x, y, place.size - (place.size > 12 ? 3 : 2));
      }
      // One path for each colour: the cells of a step are drawn at once.
      const gap = place.cell > 12 ? 3 : place.cell > 4 ? 1 : 0;
      for (let step = 0; step < 5; step++) {
        context.beginPath();
        for (let at = place.marks; at < place.count; at++) {
          if (Math.min(4, Math.floor(states[place.first + at] / 20)) !== step) continue;
          const number = at - place.marks;
          const [x, y] = [place.x + (number % place.perCell) * place.cell, place.cells + Math.floor(number / place.perCell) * place.cell];
          if (gap > 1) context.roundRect(x, y, place.cell - gap, place.cell - gap, 3);
          else context.rect(x, y, place.cell - gap, place.cell - gap);
        }
        context.fillStyle = loads[step];
        context.fill();
      }
    }
  }

  /** A shape for each state, because a colour alone is not accessible. */
  function shape(context, state, x, y, size) {
    context.beginPath();
    context.lineWidth = Math.max(1.5, size / 6);
    const inset = context.lineWidth / 2;
    if (state === 255) {
      context.moveTo(x + inset, y + inset);
      context.lineTo(x + size - inset, y + size - inset);
      context.moveTo(x + size - inset, y + inset);
      context.lineTo(x + inset, y + size - inset);
    } else if (state === 254) {
      context.moveTo(x + size / 2, y);
      context.lineTo(x + size, y + size);
      context.lineTo(x, y + size);
      return context.fill();
    } else context.arc(x + size / 2, y + size / 2, size / 2 - inset, 0, 7);
    context.stroke();
  }

  /** Position in the data of the node under the pointer, or -1. */
  function under(event) {
    const [x, y] = [event.offsetX, event.offsetY];
    for (const place of places) {
      const grid = (top, size, per, count) => {
        const [column, row] = [Math.floor((x - place.x) / size), Math.floor((y - top) / size)];
        const at = row * per + column;
        return column >= 0 && column < per && row >= 0 && at < count ? at : -1;
      };
      const mark = y < place.cells ? grid(place.y, place.size, place.perMark, place.marks) : -1;
      if (mark >= 0) return place.first + mark;
      const cell = grid(place.cells, place.cell, place.perCell, place.count - place.marks);
      if (cell >= 0) return place.first + place.marks + cell;
    }
    return -1;
  }

  let shown = -1;
  let waiting = 0;
  async function name(at) {
    const response = await fetch(`${box.dataset.name}&at=${at}`, { headers: { 'X-Fragment': '1' } }).catch(() => null);
    if (!response?.ok) return null;
    const found = new DOMParser().parseFromString(await response.text(), 'text/html').body;
    if (at === shown) text.replaceChildren(...found.childNodes);
    return text.querySelector('a');
  }
  canvas.addEventListener('mousemove', (event) => {
    const at = under(event);
    canvas.style.cursor = at < 0 ? '' : 'pointer';
    if (at < 0 || at === shown) return;
    shown = at;
    clearTimeout(waiting);
    waiting = setTimeout(() => name(at), 60);
  });
  canvas.addEventListener('click', async (event) => {
    shown = under(event);
    if (shown >= 0) (await name(shown))?.click();
  });
  document.addEventListener('portal:updated', load);
  document.addEventListener('portal:theme', draw);
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', draw);
  new ResizeObserver(draw).observe(box);
  load();
}
