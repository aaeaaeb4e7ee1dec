/** client-rust sends all keys of a region in one request, however many. Commands that need not be atomic are run in parts. */
import { limits } from '../../common/flow/limits.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { UnaryCalls } from '../grpc/call.js'
import { refuse } from './region-errors.js'
import { withRefusals, inText, type WithRegionError } from './store-calls.js'

type Commands = UnaryCalls<TikvService>
type Split = Pick<Commands, 'RawBatchPut' | 'RawBatchDelete' | 'KvCheckSecondaryLocks'>

const { batchKeysMax } = limits

/** Copies a decoded request with some fields replaced. It keeps the prototype, which holds the default values. */
const changed = <Request extends object>(request: Request, fields: Partial<Request>): Request =>
  Object.assign(Object.create(Object.getPrototypeOf(request) as object) as Request, request, fields)

/** @returns the response of the first part that ends the command, or else those of all parts */
async function inParts<Response extends WithRegionError>(
  count: number,
  run: (from: number, to: number) => Promise<Response>,
  isFinal: (response: NoInfer<Response>) => boolean,
): Promise<readonly [Response, ...Response[]]> {
  const responses: Response[] = []
  for (let from = 0; from < count; from += batchKeysMax) {
    const response = await run(from, from + batchKeysMax)
    if (response.regionError !== undefined || isFinal(response)) return [response]
    responses.push(response)
  }
  return responses as [Response, ...Response[]]
}

const hasError = ({ error }: WithRegionError & { readonly error?: string | undefined }): boolean => error !== undefined

export function withLargeBatches(commands: Split): Split {
  const { RawBatchPut, RawBatchDelete, KvCheckSecondaryLocks } = commands
  const parted: Split = {
    RawBatchPut: withRefusals(inText, async (request, caller) => {
      const { pairs, ttls } = request
      if (ttls.length > 1 && ttls.length !== pairs.length) refuse(`${ttls.length} TTLs for ${pairs.length} pairs`)
      const part = (from: number, to: number): typeof request =>
        changed(request, { pairs: pairs.slice(from, to), ttls: ttls.length > 1 ? ttls.slice(from, to) : ttls })
      return (await inParts(pairs.length, (from, to) => RawBatchPut(part(from, to), caller), hasError))[0]
    }),
    RawBatchDelete: async (request, caller) =>
      (
        await inParts(
          request.keys.length,
          (from, to) => RawBatchDelete(changed(request, { keys: request.keys.slice(from, to) }), caller),
          hasError,
        )
      )[0],
    // A part without locks has found the transaction committed or rolled back.
    KvCheckSecondaryLocks: async (request, caller) => {
      const parts = await inParts(
        request.keys.length,
        (from, to) => KvCheckSecondaryLocks(changed(request, { keys: request.keys.slice(from, to) }), caller),
        ({ locks = [] }) => locks.length === 0,
      )
      return { ...parts[0], locks: parts.flatMap(({ locks = [] }) => locks) }
    },
  }
  const of = (keys: readonly unknown[]): Split => (keys.length > batchKeysMax ? parted : commands)
  return {
    RawBatchPut: (request, caller) => of(request.pairs).RawBatchPut(request, caller),
    RawBatchDelete: (request, caller) => of(request.keys).RawBatchDelete(request, caller),
    KvCheckSecondaryLocks: (request, caller) => of(request.keys).KvCheckSecondaryLocks(request, caller),
  }
}
