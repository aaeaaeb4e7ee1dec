/** The rows of `karst ctl status` about the Raft entries that are kept for absent or lagging stores, and about their catching up. */
import { plural } from '../common/plural.js'
import { bytesText } from '../dashboard/format.js'
import type { StoreStats } from '../wire/messages.js'
import type { KeptLog } from '../wire/raft-messages.js'

/** A store that lacks fewer entries needs only a moment for them. */
const shownEntriesMin = 512

const fullness = ({ bytes, bytesMax, indexBytes, indexBytesMax }: KeptLog): number =>
  Math.max(bytes / bytesMax, indexBytes / indexBytesMax)

export function keptLogRows(
  stores: readonly { readonly stats: Pick<StoreStats, 'storeId' | 'keptLog'> }[],
): readonly string[][] {
  const logs = stores.flatMap(({ stats: { storeId, keptLog } }) => (keptLog ? [{ storeId, ...keptLog }] : []))
  const [fullest] = logs.filter(({ bytes }) => bytes > 0).sort((left, right) => fullness(right) - fullness(left))
  const lacks = new Map<number, { readonly regions: number; readonly entries: number }>()
  for (const { storeId, regions, entries } of logs.flatMap(({ behind }) => behind)) {
    const sum = lacks.get(storeId) ?? { regions: 0, entries: 0 }
    lacks.set(storeId, { regions: sum.regions + regions, entries: sum.entries + entries })
  }
  const rows = [...lacks]
    .filter(([, { entries }]) => fullest !== undefined || entries >= shownEntriesMin)
    .sort(([left], [right]) => left - right)
    .map(([id, { regions, entries }]) => [
      'catch-up',
      `store ${id} lacks ${entries} ${entries === 1 ? 'entry' : 'entries'} in ${plural(regions, 'region')}`,
    ])
  if (fullest === undefined) return rows
  const { storeId, bytes, bytesMax, indexBytes, indexBytesMax } = fullest
  const disk = `${bytesText(bytes)} of ${bytesText(bytesMax)} on disk`
  const memory = `${bytesText(indexBytes)} of ${bytesText(indexBytesMax)} in memory`
  return [['kept log', `${disk} and ${memory}, on the fullest store (${storeId})`], ...rows]
}
