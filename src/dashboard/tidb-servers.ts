/**
 * The TiDB servers, as they register themselves in PD's etcd store. A server's key `info` stays after it has stopped, and its key `ttl`
 * ends with a lease of 45 s. So PD sends TiDB no request, and needs no certificate that TiDB accepts.
 */
import { isObject, parseJson } from '../common/encoding/json.js'
import type { KeyHistory } from '../pd/core/etcd/key-history.js'
import type { TidbRow } from './api.js'

const serversMax = 64
/** A range with more keys is not read. */
const keysMax = 10_000
const infoBytesMax = 16 << 10
const textCharsMax = 100
/** A TiDB with a keyspace puts a prefix before all its keys. */
const spans = [
  { start: '/topology/tidb/', end: '/topology/tidb0' },
  { start: '/keyspaces/tidb/', end: '/keyspaces/tidb0' },
]
const infoKey = /^(?:\/keyspaces\/tidb\/(\d{1,8}))?\/topology\/tidb\/([^/]{1,300})\/info$/

/** Those that run come first. */
export function tidbServersOf(history: Pick<KeyHistory, 'get' | 'range' | 'width'>): TidbRow[] {
  const decoder = new TextDecoder()
  const servers = spans
    .flatMap(span => (history.width(span) > keysMax ? [] : history.range(span)))
    .flatMap(({ key, value }) => {
      const [name, keyspace, address = ''] = infoKey.exec(decoder.decode(key)) ?? []
      if (name === undefined || value.length > infoBytesMax) return []
      return { address, keyspace, value, isRunning: history.get(name.replace(/info$/, 'ttl')) !== undefined }
    })
  return servers
    .sort((left, right) => Number(right.isRunning) - Number(left.isRunning))
    .slice(0, serversMax)
    .map(({ address, keyspace, value, isRunning }) => {
      const parsed = parseJson(decoder.decode(value))
      const { version, start_timestamp: started } = parsed.ok && isObject(parsed.value) ? parsed.value : {}
      return {
        address,
        isRunning,
        keyspace: keyspace === undefined ? null : Number(keyspace),
        version: typeof version === 'string' ? version.substring(0, textCharsMax) : '',
        startedAtMs: typeof started === 'number' && started > 0 ? 1_000 * started : null,
      }
    })
}
