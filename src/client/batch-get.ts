import { regionContains } from '../common/cluster/region.js'
import { PackedKeys } from '../common/encoding/packed-keys.js'
import { engineKeyOf } from '../rawkv/codec.js'
import { Batch, requestBytesMax, requestKeysMax } from './batch.js'
import { outcomeError } from './raw-scan.js'
import { withTimeLeft, type CallSettings } from './routing/region-call.js'
import type { Router } from './routing/router.js'

type Values = (Uint8Array | undefined)[]

/** @param keys  wire keys. @returns their values, in the same order. @throws KarstError */
export async function getBatch(router: Router, keys: PackedKeys, settings: CallSettings): Promise<Values> {
  const startedAtMs = router.nowMs
  const values = await getTogether(router, keys, settings)
  if (values.length === keys.length) return values
  const timeoutMs = Math.max(1, Math.ceil(settings.timeoutMs - (router.nowMs - startedAtMs)))
  return values.concat(await getApart(router, keys.unpack().slice(values.length), withTimeLeft(settings, timeoutMs)))
}

/**
 * The fast path for a batch in one cached region. It neither sorts nor allocates an object per key.
 * @returns the values of the first keys: all that fit in one response, or none if the fast path does not apply
 */
function getTogether(router: Router, keys: PackedKeys, settings: CallSettings): Promise<Values> {
  return new Promise((resolve, reject) => {
    if (keys.length === 0 || keys.length > requestKeysMax || keys.bytes.length > requestBytesMax) return resolve([])
    const { smallest, largest } = keys.ends()
    const place = { key: engineKeyOf(smallest), isBefore: false }
    const last = engineKeyOf(largest)
    const known = router.find(place)
    if (known === undefined || !regionContains(known.region, last)) return resolve([])
    router.request(
      'RawBatchGet',
      place,
      (context, route) => (regionContains(route.region, last) ? { context, keys, prefixWelcome: true } : undefined),
      settings,
      outcome => {
        if (outcome.kind === 'failed') reject(outcomeError(outcome))
        else resolve(outcome.kind === 'done' ? outcome.value.values : [])
      },
    )
  })
}

async function getApart(router: Router, keys: readonly Uint8Array[], settings: CallSettings): Promise<Values> {
  const values: Values = new Array<undefined>(keys.length).fill(undefined)
  await new Batch(
    router,
    {
      name: 'RawBatchGet',
      keys,
      valueBytes: () => 0,
      request: (context, part) => ({
        context,
        keys: PackedKeys.of(part.map(index => keys[index]!)),
        prefixWelcome: true,
      }),
      take: (part, { values: found }) => {
        for (let at = 0; at < found.length; at++) values[part[at]!] = found[at]
        return found.length
      },
    },
    settings,
  ).run()
  return values
}
