// Numbers, times and names as people read them. Unknown is "unknown", never 0.
import { now } from './node.js';

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
// Halves are rounded as in the sentences of the node, so that 125 of 200 is 62% everywhere.
const PERCENT = new Intl.NumberFormat('en', { maximumFractionDigits: 0, roundingMode: 'halfEven', signDisplay: 'negative' });
const SMALL = ['no', 'one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight', 'nine', 'ten', 'eleven', 'twelve'];
const DAY_S = 86400;
const TIME = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const DATE = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const EXACT = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

export const isKnown = (value) => value !== null && value !== undefined;
export const num = (value) => (isKnown(value) ? WHOLE.format(value) : 'unknown');
export const percent = (share) => (isKnown(share) ? `${PERCENT.format(share * 100)}%` : 'unknown');
/** Elo, without a thousands separator. */
export const elo = (value) => (isKnown(value) ? String(Math.round(value)) : 'unknown');
export const rating = (value, margin) => `${elo(value)}${isKnown(margin) ? `\u00a0±\u00a0${num(margin)}` : ''}`;
const BOUND_PREFIXES = { lower: 'at least ', upper: 'at most ' };
/** The Elo of a champion, a net or a training run, with its bound and its scale. */
export function netRating(net) {
  const mark = isKnown(net.elo) && net.elo_scale === 'old' ? ' (old scale)' : '';
  return `${BOUND_PREFIXES[net.elo_bound] ?? ''}${rating(net.elo, net.elo_margin)}${mark}`;
}
/** What follows a win rate against the bundled net. */
export function againstBundled(result) {
  const even = result.even_share < 0.5 ? `; an equal net wins ${percent(result.even_share)}` : '';
  const interval = `${num(100 * result.low)}–${percent(result.high)}`;
  return `against the bundled net (${interval}, ${num(result.games)} games${even})`;
}
/** Begins a sentence; names such as hex8_2p and v14 stay as they are. */
export const capital = (text) => (/^[a-z]+(?![\w-])/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text);
export const plural = (count, one, many = `${one}s`) => (count === 1 ? one : many);

/** "three machines"; numbers above twelve in figures. */
export const count = (value, one, many) => `${SMALL[value] ?? num(value)} ${plural(value, one, many)}`;

export const listed = (texts) =>
  texts.length > 1 ? `${texts.slice(0, -1).join(', ')} and ${texts.at(-1)}` : (texts[0] ?? '');

/** The digits of a digest by which people tell nets apart. */
export const digits = (sha256) => (sha256 ?? '').slice(0, 12).replace(/(.{4})(?=.)/g, '$1\u00a0');

export const isBundled = (net) => net?.vs_bundled?.games === 0;

/** "v14", the name of a bundled net, or the digest of a net without a number. */
export function netVersion(net) {
  if (isBundled(net)) return net.vs_bundled.opponent;
  return isKnown(net?.version) ? `v${net.version}` : digits(net?.sha256).slice(0, 9) || 'unknown';
}

let givenNames = new Map(); // by digest

/** Takes the names of bundled nets, and those that users have given, from the rows of /models, so that every view can use them. */
export function setNetNames(models) {
  givenNames = new Map(models.filter((net) => net.name || isBundled(net)).map((net) => [net.sha256, modelName(net)]));
}

/** The name that a user has given to a net, or else its version. */
export const netName = (net) => givenNames.get(net?.sha256) ?? netVersion(net);

/** For rows of /models, whose `name` is one that a user gave. */
export const modelName = (net) => net?.name || netVersion(net);

export function span(seconds) {
  if (!isKnown(seconds)) return 'unknown';
  const [value, unit] =
    seconds < 90 ? [seconds, 'second']
    : seconds < 5400 ? [seconds / 60, 'minute']
    : seconds < 2 * DAY_S ? [seconds / 3600, 'hour']
    : [seconds / DAY_S, 'day'];
  const whole = Math.max(0, Math.round(value));
  return `${whole} ${plural(whole, unit)}`;
}

const isToday = (at) => new Date(at * 1000).toDateString() === new Date(now() * 1000).toDateString();

/** "05:43", with the date if that is another day. */
export const clock = (at) => {
  const date = new Date(at * 1000);
  return isToday(at) ? TIME.format(date) : `${DATE.format(date)}, ${TIME.format(date)}`;
};
export const exact = (at) => EXACT.format(new Date(at * 1000));

/** "20 minutes ago", after a day the date. */
export function ago(at) {
  if (!isKnown(at)) return 'at an unknown time';
  const seconds = now() - at;
  if (seconds < 10) return 'now';
  return seconds < DAY_S ? `${span(seconds)} ago` : DATE.format(new Date(at * 1000));
}
