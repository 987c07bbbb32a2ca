/**
 * A client for `ringrift serve` and for RingRift nodes. Copy this file into your project: it has no dependencies, and
 * runs wherever `fetch` exists. docs/guide/serve.md explains the fields.
 *
 * Seats are counted from 1, and lists are by seat: `chances[0]` belongs to seat 1.
 */

export type BoardType = 'square8' | 'square19' | 'hex8' | 'hexagonal';
export type GameKey = `${BoardType}_${2 | 3 | 4}p`;
export type Level = 'beginner' | 'novice' | 'intermediate' | 'advanced' | 'champion';
export type Phase = 'place' | 'move' | 'capture' | 'line' | 'region';
export type PlyKind = 'place' | 'swap' | 'move' | 'capture' | 'slide' | 'line' | 'region' | 'pay' | 'pass';

/** A position as game records have it; cells are written "x,y". */
export interface State {
  /** Stacks: the seats of their rings, bottom to top. */
  s: Record<string, string>;
  /** Markers, and collapsed cells: their seats. */
  m: Record<string, number>;
  c: Record<string, number>;
  /** Rings in hand, eliminated rings, and cells of territory. */
  h: number[];
  e: number[];
  t: number[];
  /** The seat to move, and the phase. */
  p?: number;
  f?: string;
  [flag: string]: unknown;
}

/** A game so far: either `game` with its `plies`, or a `record`. */
export interface PositionRequest {
  game?: GameKey;
  /** All plies in text notation, the forced ones too. */
  plies?: readonly string[];
  /** The start of a turn from which the plies were played, if that was not the empty board. */
  position?: State;
  swap?: boolean;
  record?: object;
  /** The digest of the rules that you expect; a server with other rules refuses the request. */
  rules?: string;
}

export interface MoveRequest extends PositionRequest {
  /** The default is `champion`. */
  level?: Level;
  /** Instead of a level. */
  player?: 'champion' | 'expert' | 'expert-v1' | 'expert-v2' | 'expert-v3' | 'expert-v4' | 'heuristic';
  /** Simulations, and milliseconds; the search ends with whichever comes first. */
  sims?: number;
  ms?: number;
  /** Version of the search; by default the newest. */
  search?: number;
  seed?: number;
}

/** A direct match against a net that comes with RingRift. */
export interface BundledNetResult {
  /** Its versioned name, such as "expert-v2". */
  opponent: string;
  games: number;
  wins: number;
  /** The win rate, and its 95 % interval. */
  share: number;
  low: number;
  high: number;
  /** The win rate of an equally strong net. */
  even_share: number;
}

export interface ServedPlayer {
  name: string;
  sha256: string | null;
  version: number | null;
  /** On the ladder of the game; null if the player is not rated on it. */
  elo: number | null;
  /** Set if `elo` is only a bound. */
  elo_bound?: 'lower' | 'upper' | null;
  /** Not comparable with any `elo`. */
  old_scale_elo?: number | null;
  vs_bundled?: BundledNetResult | null;
  /** Until a champion is rated, this describes its latest rated predecessor. */
  weaker_than_bundled?: boolean;
  /** Why the web game may use a champion that has no `vs_bundled` yet. */
  approved_by?: 'gate' | 'owner' | null;
}

/** A ply as text and as action ids. */
export interface Ply {
  text: string;
  ids: number[];
}

export interface ConsideredPly extends Ply {
  prior: number;
  visits: number;
  /** Of each seat to win after this ply; null if it was not searched. */
  chances: number[] | null;
  line: string[];
}

export interface GameResult {
  winner: number;
  reason: string;
  ranks: number[];
}

export interface Continuation {
  /** Plies that nobody has a choice about; append them to your plies. */
  forced: string[];
  /** The seat to move after them; null when the game is over. */
  to_move: number | null;
  /** For each seat, the seat on which its player began; a swap exchanges them. */
  agents: number[];
  end: GameResult | null;
}

export interface MoveResponse extends Continuation {
  game: GameKey;
  seat: number;
  ply: Ply;
  says: string;
  chances: number[];
  considered: ConsideredPly[];
  line: string[];
  player: ServedPlayer;
  sims: number;
  search: number;
}

export interface BoardShape {
  shape: 'square' | 'hexagonal';
  cells: [number, number][];
  names: string[];
}

/** Cells are indices into `BoardShape.cells`. */
export interface LegalPly {
  text: string;
  says: string;
  kind: PlyKind;
  from: number | null;
  over: number | null;
  to: number | null;
  cells: number[];
}

export interface PositionResponse extends Continuation {
  game: GameKey;
  board: BoardShape;
  state: State;
  turn: number;
  phase: Phase;
  asks: string;
  legal: LegalPly[];
}

export interface GamePlayers {
  champion: ServedPlayer | null;
  levels: ServedPlayer[];
}

export interface ServedPlayersResponse {
  rules: string;
  games: Record<GameKey, GamePlayers>;
  cluster_id?: string | null;
  stale?: boolean;
}

export interface ClientOptions {
  token?: string;
  /** How long to keep trying while the server is busy or unreachable; the default is 30,000. */
  retryMs?: number;
  /** How long to wait for one answer; the default is 60,000. */
  timeoutMs?: number;
}

/** The server has refused a request. `code` is for programs, such as `game_over`; status 0 means no answer. */
export class RingRiftError extends Error {
  readonly status: number;
  readonly code: string;

  constructor(status: number, code: string, message: string) {
    super(message);
    this.name = 'RingRiftError';
    this.status = status;
    this.code = code;
  }
}

const TEMPORARY = [0, 429, 502, 503, 504];

/** Requests change nothing on the server, so those that fail for a temporary reason are sent again. */
export class RingRift {
  private readonly url: string;
  private readonly options: ClientOptions;

  constructor(url: string, options: ClientOptions = {}) {
    this.url = url.replace(/\/+$/, '');
    this.options = options;
  }

  /** The ply that a level or a player chooses. */
  move(form: MoveRequest, signal?: AbortSignal): Promise<MoveResponse> {
    return this.request('/move', form, signal);
  }

  /** The same with a longer search, and with all plies that it has considered. */
  analysis(form: MoveRequest, signal?: AbortSignal): Promise<MoveResponse> {
    return this.request('/analysis', form, signal);
  }

  /** The board, the legal plies or the result. */
  position(form: PositionRequest, signal?: AbortSignal): Promise<PositionResponse> {
    return this.request('/position', form, signal);
  }

  /** The champion and the levels of each game. */
  players(signal?: AbortSignal): Promise<ServedPlayersResponse> {
    return this.request('/players', undefined, signal);
  }

  private async request<Answer>(path: string, form: object | undefined, signal?: AbortSignal): Promise<Answer> {
    const body = form === undefined ? null : JSON.stringify(form);
    const until = Date.now() + (this.options.retryMs ?? 30_000);
    for (let pauseMs = 100; ; pauseMs = Math.min(2 * pauseMs, 2000)) {
      try {
        return (await this.attempt(path, body, signal)) as Answer;
      } catch (error) {
        const isTemporary = error instanceof RingRiftError && TEMPORARY.includes(error.status);
        if (!isTemporary || Date.now() + pauseMs > until) throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, pauseMs * (0.5 + Math.random() / 2)));
    }
  }

  private async attempt(path: string, body: string | null, signal?: AbortSignal): Promise<unknown> {
    const headers: Record<string, string> = body === null ? {} : { 'Content-Type': 'application/json' };
    if (this.options.token) headers['Authorization'] = `Bearer ${this.options.token}`;
    const timeout = AbortSignal.timeout(this.options.timeoutMs ?? 60_000);
    const request = new Request(this.url + path, { method: body === null ? 'GET' : 'POST', headers, body });
    let response: Response;
    let text: string;
    try {
      response = await fetch(request, { signal: signal ? AbortSignal.any([signal, timeout]) : timeout });
      text = await response.text();
    } catch (error) {
      signal?.throwIfAborted();
      throw new RingRiftError(0, 'unreachable', `${this.url} has not answered: ${String(error)}`);
    }
    if (response.ok) return JSON.parse(text);
    throw errorOf(response.status, text);
  }
}

function errorOf(status: number, text: string): RingRiftError {
  try {
    const { code, message, details } = JSON.parse(text).error;
    return new RingRiftError(status, code, [message, ...(Array.isArray(details) ? details : [])].join('; '));
  } catch {
    return new RingRiftError(status, 'error', `status ${status}: ${text.slice(0, 200)}`); // from a proxy
  }
}
