import { ApiError, invalid } from '../../common/http/api-error.js'
import type { Ts } from '../../common/ids.js'
import { PackedRows } from '../../common/encoding/rows.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import type { Call, Handler } from './call.js'

const pollMs = 20
const waitMsMax = 5_000

async function nextTs(call: Call): Promise<bigint> {
  const { physicalMs, logical } = await call.rpc('Tso', { count: 1 })
  return (BigInt(physicalMs) << 18n) | BigInt(logical)
}

/** BR restores rows at their original commit timestamps, so PD's must be above those. BR takes status 403 for a success. */
export const resetTs: Handler = async call => {
  const input = call.body.field('tso')
  const text = input.text()
  if (!/^\d{1,20}$/.test(text) || BigInt(text) > tsMax) throw input.wrong('a timestamp in decimal digits')
  const afterTs = BigInt(text) as Ts
  if ((await nextTs(call)) > afterTs) {
    if (call.body.field('force-use-larger').value === true) return 'The timestamps are already larger.'
    throw invalid(`timestamps never go back, and PD has passed ${afterTs}: send a larger one, or set force-use-larger`)
  }
  await call.rpc('PdIngest', { afterTs, rows: PackedRows.of([]) })
  // The leader first has to save a new bound. A timestamp above `afterTs` shows that it has.
  for (let waitedMs = 0; waitedMs < waitMsMax; waitedMs += pollMs) {
    if ((await nextTs(call)) > afterTs) return 'The timestamps are advanced.'
    await call.sleep(pollMs)
  }
  throw new ApiError(
    'Unavailable',
    `the timestamps have not passed ${afterTs} after ${waitMsMax} ms: send the request again`,
  )
}
