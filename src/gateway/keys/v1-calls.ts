import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import { refuseTenantInV1 } from '../tenant-rules.js'
import type { V1Keys } from './v1-keys.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import { inParts, mapParts, partsOf } from '../grpc/response-parts.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { closedRanges } from '../kv/raw-commands.js'
import { commandOf, type Command } from '../methods.js'
import { inRegionError } from '../kv/store-calls.js'
import type * as errorpb from '../../kvproto/generated/errorpb.js'
import type * as metapb from '../../kvproto/generated/metapb.js'

/** Serves API V1 clients. Their messages differ from those of V2 only in the keys, which are translated in requests and responses. */
type Message = Readonly<Record<string, unknown>>
type Call = (request: Message, caller: Caller) => Promise<Message>
type Encode = (key: Uint8Array) => Uint8Array

const keyFields: ReadonlySet<string> = new Set([
  'key',
  'keys',
  'primaryLock',
  'primaryKey',
  'primary',
  'secondaries',
  'lockKey',
  'deadlockKey',
  'splitKeys',
  'regionKey',
])

const keyless: ReadonlySet<string> = new Set(['context', 'regionError', 'header', 'execDetailsV2'])

const isMessage = (value: unknown): value is Message =>
  typeof value === 'object' && value !== null && !(value instanceof Uint8Array)
/** Copies a decoded message with its prototype, which holds the defaults of the fields that were not sent. */
const copyOf = (message: Message): Record<string, unknown> =>
  Object.assign(Object.create(Object.getPrototypeOf(message) as object) as object, message)

/** @param more  makes the changes that involve more than one field */
function withKeys(
  message: Message,
  encode: Encode,
  more: (copy: Record<string, unknown>) => void = () => {},
): Record<string, unknown> {
  const copy = copyOf(message)
  // Protobuf omits an empty key, but it still has to be translated.
  for (const name of keyFields) if (copy[name] instanceof Uint8Array) copy[name] = message[name]
  for (const [name, value] of Object.entries(copy)) {
    const each = (one: unknown): unknown =>
      isMessage(one)
        ? withKeys(one, encode, more)
        : keyFields.has(name) && one instanceof Uint8Array
          ? encode(one)
          : one
    if (!keyless.has(name)) copy[name] = Array.isArray(value) ? value.map(each) : each(value)
  }
  more(copy)
  return copy
}

/** Translates the bounds of a message, if it has any. In a reverse scan, start and end are swapped. */
function setBounds(copy: Record<string, unknown>, isReverse: boolean, start: Encode, end: Encode): void {
  if (!('startKey' in copy)) return
  const { startKey, endKey } = copy as { startKey: Uint8Array; endKey: Uint8Array }
  copy['startKey'] = isReverse ? end(startKey) : start(startKey)
  copy['endKey'] = isReverse ? start(endKey) : end(endKey)
}

// --- store calls -------------------------------------------------------------------------------------------------

export function v1Commands(commands: UnaryCalls<TikvService>, keys: V1Keys): UnaryCalls<TikvService> {
  const translating =
    ({ name, api, needsTtl, needsBounds }: Command, run: Call): Call =>
    async (request, caller) => {
      const isRaw = api === 'raw' || request['isRawKv'] === true
      if (keys.api === '1' && (needsTtl || hasTtl(request)))
        return { ...inRegionError('TTL is not enabled in this cluster (storage.enable-ttl)') }
      if (api === 'codec') return regionErrorOnly(await run(request, caller), keys)
      // Pass an empty bound on untranslated, so that the command refuses it. Translated, it would cover the whole key space.
      if (needsBounds && isOpen(request as unknown as kvrpcpb.KeyRange)) return await run(request, caller)
      const encode = isRaw ? keys.raw : keys.txn
      // Open ends are resolved first: afterwards they cannot be told from the end of the key space.
      const closed =
        name !== 'RawBatchScan'
          ? request
          : Object.assign(copyOf(request), { ranges: closedRanges(request['ranges'] as readonly kvrpcpb.KeyRange[]) })
      const translated = withKeys(closed, encode, copy => {
        setBounds(
          copy,
          request['reverse'] === true,
          key => keys.start(key, encode),
          key => keys.end(key, encode),
        )
      })
      const { context, splitKey } = request
      // Here an empty key means that the field is not used.
      if (splitKey instanceof Uint8Array && splitKey.length > 0) translated['splitKey'] = encode(splitKey)
      if (isMessage(context)) translated['context'] = Object.assign(copyOf(context), { apiVersion: APIVersion.V2 })
      return responseOut(withKeys(await run(translated, caller), isRaw ? keys.rawOut : keys.txnOut), keys)
    }
  const all = Object.entries(commands).map(([name, run]) => [
    name,
    translating(commandOf(name), run as unknown as Call),
  ])
  return Object.fromEntries(all) as unknown as UnaryCalls<TikvService>
}

function regionErrorOnly(response: Message, keys: V1Keys): Message {
  const { regionError, batchResponses } = response as { regionError?: unknown; batchResponses?: readonly Message[] }
  if (regionError === undefined && batchResponses === undefined) return response
  return {
    ...response,
    ...responseOut({ regionError }, keys),
    batchResponses: batchResponses?.map(one => regionErrorOnly(one, keys)),
  }
}

const isOpen = ({ startKey, endKey }: kvrpcpb.KeyRange): boolean => startKey.length === 0 || endKey.length === 0

function hasTtl(request: Message): boolean {
  const { ttl = 0n, ttls } = request as { ttl?: bigint; ttls?: readonly bigint[] }
  return ttl !== 0n || ttls?.some(one => one !== 0n) === true
}

interface WithRegions {
  readonly regionError?: Sent<errorpb.Error>
  readonly regions?: readonly Sent<metapb.Region>[]
  readonly left?: Sent<metapb.Region>
  readonly right?: Sent<metapb.Region>
}

export function responseOut(response: Message, keys: V1Keys): Message {
  const { regionError: error, regions, left, right } = response as WithRegions
  const seen = (region: Sent<metapb.Region> | undefined): Sent<metapb.Region> | undefined =>
    region && keys.region(region)
  if (regions !== undefined) {
    return { ...response, regions: regions.flatMap(region => seen(region) ?? []), left: seen(left), right: seen(right) }
  }
  if (error === undefined) return response
  const { epochNotMatch, keyNotInRegion } = error
  return {
    ...response,
    regionError: {
      ...error,
      ...(epochNotMatch && {
        epochNotMatch: { currentRegions: (epochNotMatch.currentRegions ?? []).flatMap(region => seen(region) ?? []) },
      }),
      ...(keyNotInRegion && {
        keyNotInRegion: {
          ...(seen(keyNotInRegion) ?? { regionId: keyNotInRegion.regionId }),
          key: seen({ startKey: keyNotInRegion.key })?.startKey,
        },
      }),
    },
  }
}

// --- PD calls ----------------------------------------------------------------------------------------------------

/** @param keysOf  resolves to undefined if the cluster uses API V2, whose keys need no translation */
export function v1PdCalls<Calls extends object>(calls: Calls, keysOf: () => Promise<V1Keys | undefined>): Calls {
  const translating =
    (run: Call): Call =>
    async (request, caller) => {
      const keys = await keysOf()
      if (keys === undefined) return await run(request, caller)
      refuseTenantInV1(caller.call?.identity)
      const translated = withKeys(request, keys.boundary, copy => {
        setBounds(copy, false, keys.boundary, keys.endBoundary)
      })
      const response = await run(translated, caller)
      const parts = partsOf<object>(response)
      if (parts === undefined) return regionsOut(response, keys)
      return inParts<object>(mapParts<object>(parts, part => regionsOut(part as Message, keys))) as Message
    }
  return Object.fromEntries(Object.entries(calls).map(([name, run]) => [name, translating(run as Call)])) as Calls
}

interface PdRegion {
  readonly region?: Sent<metapb.Region>
  readonly leader?: Sent<metapb.Peer>
}

function regionsOut(response: Message, keys: V1Keys): Message {
  type Regions = PdRegion & { regions?: readonly PdRegion[]; regionMetas?: readonly Sent<metapb.Region>[] }
  const { region, regions, regionMetas } = response as Regions
  const seen = (one: PdRegion): readonly PdRegion[] => {
    const found = keys.region(one.region ?? {})
    return found === undefined ? [] : [{ ...one, region: found }]
  }
  if (region !== undefined) {
    const found = keys.region(region)
    return found === undefined ? { header: response['header'] } : { ...response, region: found }
  }
  if (regions === undefined) return response
  const shown = regions.flatMap(seen)
  const forOldClients = regionMetas && {
    regionMetas: shown.map(one => one.region),
    leaders: shown.map(one => one.leader),
  }
  return { ...response, regions: shown, ...forOldClients }
}
