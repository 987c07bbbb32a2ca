// Draws a position as SVG. The board is a grid for the keyboard and for screen readers: one stop for Tab, arrows move
// along the rows, q e z c along the slants, n goes to the next cell that can be chosen.
import { useEffect, useRef, useState } from './vendor/hooks.mjs';
import { html, useWidth } from './parts.js';
import { partsOf } from './record.js';
import { isKnown } from './words.js';

const UNIT = 34; // radius of a hexagon
const SIDE = 58; // of a square
const WIDE = UNIT * Math.sqrt(3);
const NAMES = 40; // px for the coordinates
const NARROW_NAMES = 22; // px for those of a square board on a phone
const LARGE = 100; // cells, from which on one may zoom
const RINGS_DRAWN = 5;
const TEXT_PX = 11.5; // smallest text on the board
const REACH = 1.4; // cells, from a touch to the nearest legal one
const HATCHES = [45, 135, 0, 90]; // by seat
const SLANTS = { q: [0, -1], e: [1, -1], z: [-1, 1], c: [0, 1] };
const SQUARE_SLANTS = { q: [-1, -1], e: [1, -1], z: [-1, 1], c: [1, 1] };

const geometries = new WeakMap();

function geometryOf(board) {
  if (geometries.has(board)) return geometries.get(board);
  const isHex = board.shape === 'hexagonal';
  const centres = board.cells.map(([x, y]) => (isHex ? [WIDE * (x + y / 2), UNIT * 1.5 * y] : [SIDE * x, SIDE * y]));
  const sides = isHex ? 6 : 4;
  const radius = isHex ? UNIT : SIDE / Math.SQRT2;
  const corners = Array.from({ length: sides }, (_, index) => {
    const angle = ((2 * index + 1) * Math.PI) / sides;
    return [radius * Math.cos(angle), radius * Math.sin(angle)];
  });
  const outline = (cell, scale) => {
    const [middleX, middleY] = centres[cell];
    const points = corners.map(([x, y]) => `${(middleX + x * scale).toFixed(1)} ${(middleY + y * scale).toFixed(1)}`);
    return `M${points.join('L')}z`;
  };
  const rows = new Map();
  board.cells.forEach(([, y], cell) => rows.set(y, [...(rows.get(y) ?? []), cell]));
  const found = {
    isHex,
    centres,
    outline,
    rows: [...rows.keys()].sort((a, b) => a - b).map((y) => rows.get(y)), // cells are numbered by x, then y
    at: new Map(board.cells.map(([x, y], cell) => [`${x},${y}`, cell])),
    step: isHex ? WIDE : SIDE,
    box: [
      Math.min(...centres.map(([x]) => x)) - (isHex ? WIDE : SIDE) / 2 - 3,
      Math.min(...centres.map(([, y]) => y)) - (isHex ? UNIT : SIDE / 2) - 3,
      Math.max(...centres.map(([x]) => x)) + (isHex ? WIDE : SIDE) / 2 + 3,
      Math.max(...centres.map(([, y]) => y)) + (isHex ? UNIT : SIDE / 2) + 3,
    ],
  };
  geometries.set(board, found);
  return found;
}

/** Shapes that all boards on the page share: the hatch of each seat's territory. */
export const Seats = () => html`<svg class="vh" aria-hidden="true"><defs>
  ${HATCHES.map(
    (angle, index) => html`<pattern id="hatch-${index + 1}" width="7" height="700" patternUnits="userSpaceOnUse"
      patternTransform="rotate(${angle})">
      <rect width="2" height="700" class="stripe-${index + 1}" /></pattern>`,
  )}
</defs></svg>`;

/** The marker of a seat: colour and shape. */
function Marker({ seat, x, y }) {
  const shapes = {
    1: html`<path d="M${x} ${y - 9}l9 9-9 9-9-9z" class="s1" />`,
    2: html`<circle cx=${x} cy=${y} r="7.5" class="s2" />`,
    3: html`<path d="M${x} ${y - 9}l9 15.5h-18z" class="s3" />`,
    4: html`<rect x=${x - 7} y=${y - 7} width="14" height="14" class="s4" />`,
  };
  return shapes[seat];
}

export const SeatSign = ({ seat }) => html`<svg class="seat-sign" width="18" height="18" viewBox="-11 -11 22 22"
  aria-hidden="true"><${Marker} seat=${seat} x=${0} y=${0} /></svg>`;

const capOf = (rings) => rings.length - rings.replace(new RegExp(`${rings.at(-1)}+$`), '').length;

/** A stack, its owner's digits from bottom to top. With more than one ring it says height and cap: "3/2". */
function Stack({ rings, x, y, text }) {
  const drawn = rings.slice(-RINGS_DRAWN);
  const lift = drawn.length > 4 ? 5.5 : 7;
  const bottom = y + ((drawn.length - 1) * lift) / 2 + 1;
  const under = drawn.at(-2);
  const top = bottom - (drawn.length - 1) * lift;
  return html`<g>
    ${[...drawn].map((seat, index) => {
      const at = bottom - index * lift;
      return html`<path d="M${x - 21} ${at}v5a21 11.5 0 0 0 42 0v-5z" class="s${seat}" /><ellipse cx=${x} cy=${at}
        rx="21" ry="11.5" class="s${seat}" />`;
    })}
    <ellipse cx=${x} cy=${top} rx="11.5" ry="5" class="hole s${drawn.at(-1)} ${under ? `under-${under}` : ''}" />
    ${rings.length > 1 && html`<text x=${x + 23} y=${bottom + 18} font-size=${text}
      class="height">${rings.length}/${capOf(rings)}</text>`}
  </g>`;
}

/** What a cell holds, for people who do not see it; `owner` names a seat's things: "yours", "of v13". */
function wordsOf(name, content, owner) {
  const [kind, seat] = content;
  if (kind === 's') {
    const rings = content.slice(1);
    return `${name}, stack of ${rings.length}${rings.length > 1 ? `, cap ${capOf(rings)}`
      : ''}, ${owner(Number(rings.at(-1)))}`;
  }
  if (kind === 'm') return `${name}, marker, ${owner(Number(seat))}`;
  if (kind === 'c') return `${name}, territory, ${owner(Number(seat))}`;
  return `${name}, empty`;
}

/** The cell to which a key leads. */
function neighbour(board, cell, key) {
  const { at, rows, centres, isHex } = geometryOf(board);
  const [x, y] = board.cells[cell];
  if (key === 'ArrowLeft') return at.get(`${x - 1},${y}`);
  if (key === 'ArrowRight') return at.get(`${x + 1},${y}`);
  const slant = (isHex ? SLANTS : SQUARE_SLANTS)[key];
  if (slant) return at.get(`${x + slant[0]},${y + slant[1]}`);
  const row = rows.findIndex((cells) => cells.includes(cell)) + (key === 'ArrowUp' ? -1 : 1);
  const far = (other) => Math.abs(centres[other][0] - centres[cell][0]);
  return rows[row]?.reduce((best, other) => (far(other) < far(best) ? other : best));
}

/** The next cell that can be chosen. */
function nextOf(choose, cell) {
  const cells = [...(choose ?? [])].sort((a, b) => a - b);
  return cells.find((it) => it > cell) ?? cells[0];
}

const STEPS = new Set(['ArrowLeft', 'ArrowRight', 'ArrowUp', 'ArrowDown', 'q', 'e', 'z', 'c']);

/** An invisible layer with one element for each cell: what can be touched, focused and read out. */
function Cells({ board, cells, owner, choose, chosen, canDo, onPick, onLook }) {
  const { rows, outline, centres, step } = geometryOf(board);
  const [focused, setFocused] = useState(null);
  const layer = useRef(null);
  const first = choose?.size ? [...choose][0] : 0;
  const stop = focused ?? first;
  const nearest = (cell) => {
    if (!choose?.size || choose.has(cell)) return cell;
    const far = (other) => Math.hypot(centres[other][0] - centres[cell][0], centres[other][1] - centres[cell][1]);
    const best = [...choose].reduce((a, b) => (far(b) < far(a) ? b : a));
    return far(best) <= REACH * step ? best : cell;
  };
  const press = (event) => {
    const cell = Number(event.target.dataset.cell);
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (STEPS.has(event.key) || event.key === 'n') {
      const next = event.key === 'n' ? nextOf(choose, cell) : neighbour(board, cell, event.key);
      if (next !== undefined) layer.current.querySelector(`[data-cell="${next}"]`).focus();
    } else if (event.key === 'Enter' || event.key === ' ') {
      onPick?.(cell);
    } else {
      return;
    }
    event.preventDefault();
    event.stopPropagation();
  };
  return html`<g ref=${layer} onKeyDown=${press}>
    ${rows.map(
      (row) => html`<g role="row">
        ${row.map(
          (cell) => html`<path key=${cell} d=${outline(cell, 0.9)} role="gridcell" data-cell=${cell}
            tabindex=${cell === stop ? 0 : -1}
            class="hit ${choose?.has(cell) ? 'legal' : ''}" aria-selected=${cell === chosen ? 'true' : undefined}
            aria-label="${wordsOf(board.names[cell], cells[cell], owner)}${choose?.has(cell) ? `, ${canDo}` : ''}"
            onClick=${(event) => onPick?.(event.pointerType === 'touch' ? nearest(cell) : cell, event.pointerType)}
            onFocus=${() => {
              setFocused(cell);
              onLook?.(cell);
            }} onPointerEnter=${() => onLook?.(cell)}><title>${board.names[cell]}</title></path>`,
        )}
      </g>`,
    )}
  </g>`;
}

/** Coordinates: before each row of a hexagonal board, along two sides of a square one. */
function Names({ board, text }) {
  const { isHex, rows, centres, step } = geometryOf(board);
  const label = (cell, x, y, name) => html`<text x=${x} y=${y + text / 3} font-size=${text}
    class="name">${name}</text>`;
  if (isHex) return rows.map(([cell]) => label(cell, centres[cell][0] - step / 2 - 8, centres[cell][1],
    board.names[cell]));
  return [
    ...rows.map(([cell]) => label(cell, centres[cell][0] - step / 2 - 8, centres[cell][1], board.cells[cell][1])),
    ...rows[0].map((cell) => label(cell, centres[cell][0] + text / 3, centres[cell][1] - step / 2 - text,
      board.cells[cell][0])),
  ];
}

function Arrow({ board, arrow }) {
  const { centres } = geometryOf(board);
  const { from, to } = partsOf(board, arrow.text);
  if (from === null) return null;
  const [[x, y], [toX, toY]] = [centres[from], centres[to]];
  const length = Math.hypot(toX - x, toY - y);
  const share = (length - (arrow.gap ?? 0)) / length;
  return html`<path d="M${x} ${y}L${x + (toX - x) * share} ${y + (toY - y) * share}" class="arrow ${arrow.kind ?? ''}"
    stroke-width=${arrow.width ?? 6} />
    ${arrow.kind && html`<circle cx=${toX} cy=${toY} r="8" class="tip ${arrow.kind}" />`}`;
}

/**
 * A board with what each cell holds.
 *
 * `last`: text of the latest ply; `search`: `[{text, share}]`, lettered A, B, ...; `arrows`: `[{text, kind}]`;
 * `choose`: set of the cells that may be chosen, `chosen`, `marked`: cells with an outline, `named`: cells that show their name.
 * With `isGrid` the cells can be focused and picked.
 */
export function Board({ board, cells, label, last, search = [], arrows = [], choose, chosen, marked = [], named = [],
  isGrid = false, owner = (seat) => `of seat ${seat}`, canDo = 'can be chosen', onPick, onLook }) {
  const { box, outline, centres, isHex } = geometryOf(board);
  const [frame, width] = useWidth(600);
  const isLarge = board.cells.length > LARGE;
  const [zoom, setZoom] = useState(isLarge && onPick && matchMedia('(max-width: 760px)').matches ? 2 : 1);
  const isNarrow = width <= 480;
  const namesPx = isNarrow && !isHex ? NARROW_NAMES : NAMES;
  const [left, top, right, bottom] = box;
  const room = isGrid ? Math.max(namesPx, (namesPx * (right - left)) / (width * zoom)) : 0;
  const size = [right - left + (isNarrow ? 1 : 2) * room, bottom - top + room * (board.shape === 'hexagonal' ? 0 : 1)];
  const text = Math.max(12, Math.min(26, (TEXT_PX * size[0]) / (width * zoom)));
  useEffect(() => {
    if (zoom === 1 || !choose?.size) return;
    const [x, y] = centres[[...choose][0]]; // the part with legal cells first
    const scale = (width * zoom) / size[0];
    frame.current.scrollTo((x - left + room) * scale - width / 2, (y - top) * scale - frame.current.clientHeight / 2);
  }, [zoom, choose]);
  const wheel = (event) => {
    if (!isLarge || !event.ctrlKey) return; // a pinch on a touchpad comes as a wheel with ctrl
    event.preventDefault();
    setZoom(Math.min(4, Math.max(1, zoom * (event.deltaY < 0 ? 1.15 : 0.87))));
  };
  const heat = new Map();
  for (const { text: ply, share } of search) {
    const { to, cells: touched } = partsOf(board, ply);
    for (const cell of to === null ? touched : [to]) heat.set(cell, (heat.get(cell) ?? 0) + share);
  }
  const seen = new Map();
  const letters = search.flatMap(({ text: ply }, index) => {
    const { to, cells: touched } = partsOf(board, ply);
    const cell = to ?? touched[0];
    if (cell === undefined) return [];
    seen.set(cell, (seen.get(cell) ?? -1) + 1);
    const lift = cells[cell][0] === 'm' ? 20 : 0; // a letter would hide the marker
    return [{ cell, shift: seen.get(cell) * 20, lift, letter: 'ABCDEFGH'[index], isBest: index === 0 }];
  });
  const lastCells = last ? partsOf(board, last) : null;
  const dashed = lastCells === null ? [] : lastCells.to === null ? lastCells.cells : [lastCells.to];
  return html`<div class="board-frame">
    ${isLarge && isGrid &&
    html`<div class="zoom"><button class="b" aria-label="Smaller" disabled=${zoom <= 1}
      onClick=${() => setZoom(Math.max(1, zoom / 1.5))}>−</button>
      <button class="b" aria-label="Larger" disabled=${zoom >= 4}
        onClick=${() => setZoom(Math.min(4, zoom * 1.5))}>+</button></div>`}
    <div ref=${frame} class="board ${zoom > 1 ? 'zoomed' : ''}" onWheel=${wheel}>
      <svg viewBox="${left - room} ${top - (board.shape === 'hexagonal' ? 0 : room)} ${size.join(' ')}"
        role=${isGrid ? 'grid' : 'img'} aria-label=${label}
        style=${{ width: `${zoom * 100}%` }}>
        <path d=${board.cells.map((_, cell) => outline(cell, 1)).join('')} class="cells" />
        ${cells.map((content, cell) => content[0] === 'c' && html`<path d=${outline(cell, 1)}
          class="tint-${content[1]}" /><path d=${outline(cell, 1)} class="territory"
          fill="url(#hatch-${content[1]})" />`)}
        ${[...heat].map(([cell, share]) => html`<path d=${outline(cell, 0.93)} class="heat"
          opacity=${(0.12 + 0.6 * share).toFixed(2)} />`)}
        ${dashed.map((cell) => html`<path d=${outline(cell, 0.9)} class="latest" />`)}
        ${choose?.size > board.cells.length / 3
          ? [...choose].map((cell) => html`<circle cx=${centres[cell][0]} cy=${centres[cell][1]} r="4"
          class="dot-choose" />`)
          : [...(choose ?? [])].map((cell) => html`<path d=${outline(cell, 0.92)} class="choose" />`)}
        ${isKnown(chosen) && html`<path d=${outline(chosen, 0.92)} class="choose chosen" />`}
        ${search.map((it) => html`<${Arrow} board=${board}
          arrow=${{ text: it.text, width: 1.5 + 7 * it.share, gap: 15 }} />`)}
        ${cells.map((content, cell) => {
          const [x, y] = centres[cell];
          if (content[0] === 'm') return html`<${Marker} seat=${content[1]} x=${x} y=${y} />`;
          return content[0] === 's' && html`<${Stack} rings=${content.slice(1)} x=${x} y=${y} text=${text} />`;
        })}
        ${arrows.map((arrow) => html`<${Arrow} board=${board} arrow=${arrow} />`)}
        ${marked.map((cell) => html`<path d=${outline(cell, 0.86)} class="marked" />`)}
        ${letters.map(
          ({ cell, shift, lift, letter, isBest }) => html`<g
            transform="translate(${centres[cell][0] + shift} ${centres[cell][1] - lift}) scale(${Math.max(1,
            text / 12).toFixed(2)})" class="letter ${isBest ? 'best' : ''}">
            <circle r="9.5" /><text y="4.3">${letter}</text></g>`,
        )}
        ${named.map((cell) => html`<text x=${centres[cell][0]} y=${centres[cell][1] - 16} font-size=${text}
          class="height named">${board.names[cell]}</text>`)}
        ${isGrid && html`<${Names} board=${board} text=${text} />`}
        ${isGrid && html`<${Cells} ...${{ board, cells, owner, choose, chosen, canDo, onPick, onLook }} />`}
      </svg>
    </div>
  </div>`;
}
