/** What a store requires of certificates below admin beyond the role of each request, on both protocols. */
import { compareBytes, prefixEnd, startsWith, utf8 } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { isLimited, overQuota, Quota } from '../../common/flow/quota.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { err } from '../../common/result.js'
import { metadataKeyspace, metadataPrefixes } from '../../gateway/pd/metadata-store.js'
import { keyspaceOf, wireKey } from '../../rawkv/codec.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { Requests, RpcName } from '../../wire/messages.js'
import { keyAt, keyFieldsOf, keyTest } from '../../wire/request-keys.js'
import type { Work } from '../../wire/request-row.js'
import { rowOf } from '../../wire/requests.js'

/** PD's records, and those of tools such as restore. Other keys of that keyspace belong to applications. */
const reservedPrefixes = [...metadataPrefixes, 'karst-'].map(prefix => wireKey(metadataKeyspace, utf8(prefix)))
const reservedRoute = `a write to the cluster's own keys in keyspace ${metadataKeyspace}`

const isReserved = (key: Uint8Array): boolean =>
  key[1] === 0xff && reservedPrefixes.some(prefix => startsWith(key, prefix))

/** A raw range never leaves the keyspace of its start key, so only that keyspace is checked. */
const coversReserved = (start: Uint8Array, end: Uint8Array): boolean =>
  keyspaceOf(start) === metadataKeyspace &&
  reservedPrefixes.some(prefix => compareBytes(start, prefixEnd(prefix)) < 0 && isBeforeEnd(prefix, end))

/** Transactional writes are checked too, because their values share a column family with raw ones. */
function writesReserved(name: RpcName): ((request: Requests[RpcName]) => boolean) | undefined {
  if (!rowOf(name).writes) return undefined
  const start = keyFieldsOf(name, 'start')[0]
  const end = keyFieldsOf(name, 'end')[0]
  if (start === undefined || end === undefined) return keyTest(name, ['data'], isReserved)
  return request => coversReserved(keyAt(request, start), keyAt(request, end))
}

/** The size of the store's tables of watch polls, and of transactional commands with their lock waits. */
const tableSize = 65_536
const tables: Readonly<Record<string, Work>> = { 'open watch requests': 'watch', 'transactional commands': 'command' }

/**
 * Applies a quota per certificate to the tables of watches and transactional commands. A single connection cannot fill them, because it
 * runs fewer requests at a time, but all connections of a certificate could.
 */
export function withRoleLimits(handlers: RpcHandlers, size = tableSize): RpcHandlers {
  const quotas = Object.entries(tables).map(([what, work]) => ({ what, work, quota: new Quota(size) }))
  const limited = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
    const isDenied = writesReserved(name)
    const table = quotas.find(({ work }) => work === rowOf(name).work)
    if (isDenied === undefined && table === undefined) return handler
    return (request, respond, rpc) => {
      if (!isLimited(rpc)) return handler(request, respond, rpc)
      const denial = isDenied?.(request) === true ? rpc.identity?.denial(reservedRoute) : undefined
      if (denial !== undefined) return respond(err<ServerError>({ kind: 'PermissionDenied', reason: denial }))
      if (table === undefined) return handler(request, respond, rpc)
      const share = table.quota.take(rpc)
      if (share === undefined) {
        return respond(
          err<ServerError>({ kind: 'ServerIsBusy', reason: overQuota(rpc, table.what, size), backoffMs: 200 }),
        )
      }
      handler(
        request,
        result => {
          share.change(-1)
          respond(result)
        },
        rpc,
      )
    }
  }
  return Object.fromEntries(
    Object.entries(handlers).map(([name, run]) => [name, limited(name as RpcName, run as RpcHandler<RpcName>)]),
  )
}
