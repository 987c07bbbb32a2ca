// Takes a game along: its record as a file, the position as a picture, or a link.
import { confirm } from './dialog.js';
import { html } from './parts.js';
import { record } from './recorded.js';

const PAINT = ['fill', 'fill-opacity', 'stroke', 'stroke-width', 'stroke-dasharray', 'stroke-linecap', 'opacity',
  'paint-order', 'font-family', 'font-size', 'font-weight', 'text-anchor'];

function download(name, type, text) {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([text], { type }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** The record that `ringrift show` and `POST /analysis` read (docs/formats/game-record.md). */
function recordOf(game) {
  const players = game.seats.length;
  return JSON.stringify({ id: game.id, bd: game.game.split('_')[0], n: players, sw: Number(players === 2),
    plies: game.plies.map((it) => it.text), end: game.winner ? { r: game.reason, w: game.winner, n: game.plies.length } : null });
}

/** A copy of an SVG element that looks the same without the page's styles. */
function painted(element) {
  const copy = element.cloneNode(true);
  const copies = [copy, ...copy.querySelectorAll('*')];
  [element, ...element.querySelectorAll('*')].forEach((it, index) => {
    const style = getComputedStyle(it);
    for (const name of PAINT) copies[index].setAttribute(name, style.getPropertyValue(name));
  });
  return copy;
}

function pictureOf(board) {
  const picture = painted(board);
  picture.removeAttribute('style');
  picture.querySelectorAll('[role=row]').forEach((it) => it.remove());
  picture.prepend(painted(document.getElementById('hatch-1').parentElement));
  return new XMLSerializer().serializeToString(picture);
}

/** `frame`: a reference to an element with the board in it; `place`: the address to share, after the #. */
export function Share({ game, frame, place, say }) {
  const name = `${game.game}-${game.id.replace(/\W/g, '-')}`;
  const copy = async () => {
    const { href } = new URL(`#${place}`, location.href);
    try {
      await navigator.clipboard.writeText(href);
      say('Link copied.');
    } catch { // browsers keep the clipboard from pages without TLS
      confirm({ title: 'Link to this game', content: html`<p class="mono">${href}</p>` });
    }
  };
  return html`<div class="acts" role="group" aria-label="Save or share">
    <button class="b" onClick=${() => download(`${name}.json`, 'application/json', `${recordOf(game)}\n`)}>Save record</button>
    <button class="b" onClick=${() => download(`${name}.svg`, 'image/svg+xml',
      pictureOf(frame.current.querySelector('.board svg')))}>Save picture</button>
    ${!record && html`<button class="b" onClick=${copy}>Copy link</button>`}
  </div>`;
}
