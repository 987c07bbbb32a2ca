// Buttons that upload, download and label nets.
import { useLayoutEffect, useState } from './vendor/hooks.mjs';
import { Act } from './dialog.js';
import { Refused, ask } from './node.js';
import { Bar, html } from './parts.js';
import { record } from './recorded.js';
import { modelName, percent } from './words.js';

const CHUNK_BYTES_MAX = 1 << 20;
const CHUNK_BYTES_MIN = 16 << 10;
const RETRIES_MAX = 20;
const RETRY_MS = 1000;
const TRANSIENT = [0, 408, 502, 503, 504];
const TOO_LARGE = 413;

const hasStatus = (error, statuses) => error instanceof Refused && statuses.includes(error.status);

function post(path, body = {}) {
  const options = { method: 'POST', body };
  return ask(path, options);
}

/** Repeats an idempotent request until its response is complete, also across an election or a short outage. */
async function postUntil(path, body, signal, isComplete = (response) => response.done) {
  for (let failures = 0; ;) {
    signal?.throwIfAborted();
    try {
      const response = await post(path, body);
      if (isComplete(response)) return response;
    } catch (error) {
      failures += 1;
      if (!hasStatus(error, TRANSIENT) || failures > RETRIES_MAX) throw error;
    }
    await new Promise((resolve) => { setTimeout(resolve, RETRY_MS); });
  }
}

/** After a failure the chunks get smaller, because a slow link or a proxy's limit may be the cause. */
async function sendChunks(route, file, { signal, report }) {
  let chunkBytes = CHUNK_BYTES_MAX;
  for (let offset = 0; offset < file.size;) {
    signal.throwIfAborted();
    report({ text: `Uploading: ${percent(offset / file.size)}`, share: offset / file.size });
    const path = `${route}?offset=${offset}`;
    const chunk = await file.slice(offset, offset + chunkBytes).arrayBuffer();
    const canShrink = chunkBytes > CHUNK_BYTES_MIN;
    try {
      offset = (await (canShrink ? post(path, chunk) : postUntil(path, chunk, signal, Boolean))).received_bytes;
    } catch (error) {
      if (!canShrink || !hasStatus(error, [...TRANSIENT, TOO_LARGE])) throw error;
      chunkBytes /= 4;
    }
  }
}

/** Has the node store and validate a file. */
async function sendFile(file, transfer) {
  const route = `admin/uploads/${(await post('admin/uploads', { filename: file.name, size_bytes: file.size })).id}`;
  try {
    await sendChunks(route, file, transfer);
  } catch (error) {
    ask(route, { method: 'DELETE' }).catch(() => {}); // the node deletes idle uploads by itself
    throw error;
  }
  transfer.report({ text: 'Validating the net…', share: 1 });
  return postUntil(`${route}/complete`, {}, transfer.signal);
}

async function uploadNet(fields, transfer) {
  const file = fields.get('file');
  try {
    // After a refused name the user submits the same file again.
    if (transfer.file !== file) Object.assign(transfer, { sent: await sendFile(file, transfer), file });
    transfer.report({ text: 'Adding the net to the cluster…', share: 1 });
    const { model } = await postUntil('admin/models', {
      game: transfer.sent.game,
      model_path: transfer.sent.model_path,
      name: fields.get('name').trim() || undefined,
      note: fields.get('note').trim() || undefined,
      default_name: file.name.replace(/\.\w+$/, ''),
    }, transfer.signal);
    return { model, text: `Uploaded ${modelName(model)} for ${model.game}.` };
  } finally {
    transfer.report(null);
  }
}

const LabelFields = ({ net, placeholder }) => html`
  <label>Name<input name="name" maxlength="60" autocomplete="off" defaultValue=${net?.name}
    placeholder=${placeholder} /></label>
  <label>Note<textarea name="note" maxlength="1000" rows="3" defaultValue=${net?.note}></textarea></label>`;

/** Closing the dialog removes these fields, which cancels the transfer. */
function UploadFields({ handle }) {
  const [progress, report] = useState(null);
  useLayoutEffect(() => { // before the form can be submitted, or it would get the aborted signal of the last dialog
    const controller = new AbortController();
    handle.transfer = { signal: controller.signal, report };
    return () => controller.abort();
  }, [handle]);
  return html`<label>File<input type="file" name="file" required /></label>
    <${LabelFields} placeholder="Default: the file name" />
    ${progress && html`<div role="status"><p class="s">${progress.text}</p><${Bar} share=${progress.share} /></div>`}`;
}

/** `onUploaded` gets the new net's row of /models. */
export function UploadButton({ onUploaded }) {
  const handle = { transfer: null };
  return html`<${Act} label="Upload net" request=${{
    title: 'Upload a net',
    verb: 'Upload net',
    text: 'Choose a .pth or .safetensors file of at most 1 GiB. The champion and the training do not change.',
    fields: html`<${UploadFields} handle=${handle} />`,
    send: (fields) => uploadNet(fields, handle.transfer),
    done: ({ model }) => onUploaded?.(model),
  }} />`;
}

export const LabelButton = ({ net }) => html`<${Act} label="Edit name and note" request=${{
  title: `Name and note of ${modelName(net)}`,
  verb: 'Save',
  text: 'Nets with a name are never deleted.',
  fields: html`<${LabelFields} net=${net} />`,
  readFields: (fields) => ({ name: fields.get('name'), note: fields.get('note') }),
  path: `admin/models/${net.sha256}/label`,
  after: 'Saved.',
}}>Edit name and note<//>`;

/** The node first fetches the net from its peers, so that a failure is shown here instead of being saved as a file. */
export function DownloadButton({ net, say }) {
  const [isBusy, setBusy] = useState(false);
  const download = async () => {
    setBusy(true);
    try {
      await postUntil(`models/${net.sha256}/fetch`, {}, null);
      Object.assign(document.createElement('a'), { href: `models/${net.sha256}/file`, download: '' }).click();
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      say(error.message);
    } finally {
      setBusy(false);
    }
  };
  return !record && html`<button class="b" disabled=${isBusy} onClick=${download}>
    ${isBusy ? 'Fetching net…' : 'Download net'}</button>`;
}
