/** Sends a watch as server-sent events. An event's id is the watch's position, from which any server can resume. */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import type * as v from 'valibot'
import { Watch } from '../client/txn/watch.js'
import type { Ticket } from './admission.js'
import { ApiError, invalid } from './errors.js'
import { bytesOfJson, jsonOfBytes, plainKey, reservedFor } from './keys.js'
import type { Keyspace } from './keyspaces.js'
import { apiLimits } from './limits.js'
import type { Shape, WatchParameters } from './schemas.js'
import { jsonOfRow } from './tables.js'

const skippedMax = 1_024

export const eventText = (event: string, data: object, id?: string): string =>
  `event: ${event}\n${id === undefined ? '' : `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`

export interface Stream {
  readonly outgoing: ServerResponse
  readonly ticket: Ticket
  /** Aborts when the connection closes or the server stops. */
  readonly signal: AbortSignal
  /** Throws if the caller has lost its access. */
  readonly authorize: () => void
}

/**
 * Runs until `signal` aborts or the watch fails, and then rejects. The headers go out with the first event, so a position that cannot
 * be resumed gets an error status, and a client that has the headers misses no later commit.
 */
export async function sendChanges(
  { client, tables }: Keyspace,
  { key, prefix, table: name, from, withState }: v.InferOutput<typeof WatchParameters>,
  { outgoing, ticket, signal, authorize }: Stream,
): Promise<void> {
  if ([key, prefix, name].filter(one => one !== undefined).length > 1)
    throw invalid('a watch takes only one of key, prefix and table')
  const hasState = withState === 'true' && from === undefined

  const send = async (text: string): Promise<void> => {
    authorize()
    ticket.take('watchBytes', text.length)
    if (!outgoing.headersSent) {
      outgoing.writeHead(200, {
        'Content-Type': 'text/event-stream',
        'Cache-Control': 'no-store',
        'X-Accel-Buffering': 'no',
      })
      // A client that reconnects in the middle of the state gets all of it again, and must forget the part that it has.
      if (hasState) outgoing.write(eventText('reset', {}))
    }
    // While this waits, the watch fetches nothing more. The server closes a connection that stalls for too long.
    if (!outgoing.write(text)) await once(outgoing, 'drain', { signal })
    ticket.take('watchBytes', -text.length)
  }

  const forward = async <C>(watch: Watch<C>, jsonOf: (change: C) => Shape<'Change'> | undefined): Promise<void> => {
    // A watch waits through an outage, which a client without a response could not tell from a dead server.
    const timer = setTimeout(() => outgoing.headersSent || watch.close(), apiLimits.requestMs)
    let heldBytes = 0
    Watch.meter(watch, bytes => {
      ticket.take('watchBytes', bytes - heldBytes)
      heldBytes = bytes
    })
    let skipped = 0
    try {
      for await (const change of watch) {
        const json = jsonOf(change)
        const { position } = watch
        if (json !== undefined) await send(eventText(position === undefined ? 'state' : 'change', json, position))
        // The state of all keys passes over every table. A comment keeps the connection from counting as stalled meanwhile.
        else if (++skipped % skippedMax === 0 && position === undefined) await send(':\n')
      }
    } finally {
      clearTimeout(timer)
    }
    throw new ApiError('Timeout', `the watch did not start within ${apiLimits.requestMs} ms: retry`)
  }

  const options = {
    signal,
    withState: hasState,
    ...(from !== undefined && { from }),
    onProgress: (position: string) => send(eventText('position', {}, position)),
  }
  if (name !== undefined) {
    const { table, typeOf } = await tables.find(client.snapshot(), name)
    return await forward(table.watch(options), change => ({
      key: jsonOfRow(change.key, typeOf),
      row: change.row && jsonOfRow(change.row, typeOf),
      commitTs: String(change.commitTs),
    }))
  }
  const range = key === undefined ? { prefix: bytesOfJson(prefix ?? '') } : { key: plainKey(key) }
  await forward(client.watch({ ...options, ...range }), change =>
    reservedFor(change.key) !== undefined
      ? undefined
      : {
          key: jsonOfBytes(change.key),
          value: change.value && jsonOfBytes(change.value),
          commitTs: String(change.commitTs),
        },
  )
}
