/**
 * Divides the key space into *sections* of a few hundred regions. A command that visits every region holds the regions and files of a
 * few sections at a time, so its memory does not follow the size of the cluster.
 */
import { toHex } from '../common/encoding/bytes.js'
import { intersection, type KeyRange } from '../common/keys/key-range.js'
import { knob, knobValue } from '../common/knobs.js'
import { leaderAt, type ClusterLink, type LedRegion } from './cluster-link.js'
import type { Sections } from './format.js'
import { cutRange, dataRanges, type RowKind } from './spaces.js'
import type { Tasks } from './tasks.js'

const sectionRegions = knob('backup.section.regions', { usual: 256, least: 1 })
/** Larger regions have more files, so a section has only as many as hold this much data. */
const sectionBytes = 64 * 2 ** 30
/** A region counts once more for each multiple of this in the length of its key, because the entries of its files have such keys. */
const longKeyBytes = 256

/** The part of a region that has rows of one kind, and the store that leads it. */
export interface LedRange extends KeyRange {
  readonly kind: RowKind
  readonly storeId: number
}

/** The raw keys lie between the first and the last transactional ones. */
const allData: KeyRange = { start: dataRanges.txn[0]!.start, end: dataRanges.txn.at(-1)!.end }

export async function cutSections(link: ClusterLink): Promise<Sections> {
  const fitting = Math.ceil(sectionBytes / (await link.splitSizes()).bytes)
  const regions = Math.min(fitting, knobValue(sectionRegions, link.env.knobs))
  const cuts: string[] = []
  let filled = 0
  for await (const page of link.regionPages(allData))
    for (const { startKey } of page) {
      // After a merge, a page can begin before the last cut.
      if (filled >= regions && toHex(startKey) > (cuts.at(-1) ?? toHex(allData.start))) {
        cuts.push(toHex(startKey))
        filled = 0
      }
      filled += 1 + Math.floor(startKey.length / longKeyBytes)
    }
  return { cuts, regions }
}

/** The number of ranges to expect. `visitSections` corrects it as it goes. */
export const expectedRanges = ({ cuts, regions }: Sections): number => cuts.length * regions

/** Calls `visit` for a few sections at a time, with the section's number and its ranges as they are now. */
export async function visitSections(
  link: ClusterLink,
  tasks: Tasks,
  { cuts, regions }: Sections,
  kinds: readonly RowKind[],
  visit: (ranges: readonly LedRange[], section: number) => Promise<void>,
): Promise<void> {
  const starts = [allData.start, ...cuts.map(cut => Buffer.from(cut, 'hex'))]
  await tasks.inBatches(starts, async (start, section) => {
    const ranges = await rangesIn(link, { start, end: starts[section + 1] ?? allData.end }, kinds)
    tasks.expect(ranges.length - (section < cuts.length ? regions : 0))
    await visit(ranges, section)
  })
}

async function rangesIn(link: ClusterLink, section: KeyRange, kinds: readonly RowKind[]): Promise<LedRange[]> {
  const regions: LedRegion[] = []
  for await (const page of link.regionPages(section)) regions.push(...page)
  const boundaries = regions.map(({ endKey }) => endKey)
  return kinds.flatMap(kind =>
    dataRanges[kind]
      .flatMap(range => intersection(range, section) ?? [])
      .flatMap(range => cutRange(range, boundaries))
      .map(({ start, end }) => ({ kind, start, end, storeId: leaderAt(regions, start) })),
  )
}
