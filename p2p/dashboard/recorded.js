// In a report (`ringrift report`) the page has a node's answers in it, and asks nobody.
const element = document.getElementById('record');
const REST = { error: { message: "This report contains only part of the node's data." } };
const ENDED = ['succeeded', 'failed', 'cancelled', 'lost'];

/** JSON in which long seeds are texts, because a number of JavaScript would lose their last digits. */
export const parsed = (text) => JSON.parse(text.replace(/("seed": ?)(\d{16,})/g, '$1"$2"'));

/** `at` (when it was written, in the node's time) and `answers` by route; null on a page that a node serves. */
export const record = element && parsed(element.textContent);

/** The recorded games as a list, the newest first. */
const listed = () => Object.entries(record.answers)
  .filter(([route, game]) => /^games\/[^/]+$/.test(route) && game.plies)
  .map(([, game]) => ({ ...game, plies: game.plies.length }))
  .sort((a, b) => b.at - a.at);

if (record) record.answers.games = { games: listed(), configs: [...new Set(listed().map(({ game }) => game))].sort() };

/** Whether a game is one of those that decided the gauntlet of a net. */
const isOfGate = (row, net) => Object.entries(record.answers).some(([route, found]) => route.startsWith(`models/${net}/against/`)
  && found.positions?.some(({ id }) => id === row.id));

/** The status and the content of a recorded answer; the queries are those of the views. */
export function recorded(path) {
  const [route, query] = path.split('?');
  const asked = Object.fromEntries(new URLSearchParams(query));
  const found = record.answers[path] ?? record.answers[route];
  if (!found || asked.since || Number(asked.from)) return [404, REST];
  if (found.error) return [404, found];
  if (!Array.isArray(found[route])) return [200, found];
  const rows = found[route].filter((row) =>
    ['game', 'kind', 'weight', 'node'].every((name) => !asked[name] || asked[name].split(',').includes(row[name]))
    && (!asked.model || row.net === asked.model || row.seats?.some((seat) => seat.sha256 === asked.model))
    && (!asked.gate || isOfGate(row, asked.model))
    && (!asked.types || asked.types.split(',').includes(row.type))
    && (!asked.status || (asked.status === 'ended') === ENDED.includes(row.status)));
  const page = asked.newest ? rows.slice(-asked.limit) : rows.slice(0, asked.limit);
  return [200, { ...found, [route]: page, next: rows.length > asked.limit ? 'more' : null }];
}
