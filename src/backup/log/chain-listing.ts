/**
 * Lists the `.meta` files around an interval of a log, without listing the rest. It uses no Node API, so the simulator can run it.
 *
 * The names in a store's chain carry a checkpoint that only grows, so a binary search over its groups finds the end of the interval, and
 * the groups before that are listed until one reaches the base. This needs no index, which could be lost or fall behind. The result
 * is only a guess, which the chain's hashes then confirm. If they do not, a file is missing or ungrouped, and
 * the whole folder is listed.
 */
import type { Ts } from '../../common/ids.js'
import {
  chainToReplay,
  firstUnneeded,
  groupFolder,
  groupOf,
  groupSize,
  parseMetaName,
  reachOf,
  type MetaFile,
  type Replay,
} from '../../logbackup/format/continuous.js'

export interface ChainQuery {
  /** The paths below `meta`, or below one group's folder in it. */
  readonly list: (group?: string) => AsyncIterable<string>
  readonly baseTs: Ts
  readonly toTs: Ts
}

export interface Chain extends Replay {
  readonly head: MetaFile
  /** The files of the store from which `files` were selected. They also suffice for every earlier point after the base. */
  readonly listed: readonly MetaFile[]
}

/** One chain for each head. */
export async function listChains(heads: readonly MetaFile[], query: ChainQuery): Promise<Chain[]> {
  const { baseTs, toTs } = query
  const chainOf = (head: MetaFile, listed: readonly MetaFile[]): Chain => ({
    head,
    listed,
    ...chainToReplay(head, listed, baseTs, toTs),
  })
  let chains: Chain[] = []
  for (const head of heads) chains.push(chainOf(head, await listGroups(head, query)))
  // The second pass is for a branch beside the chain that is longer than the later files which the first pass holds.
  for (const laterMax of [2 * groupSize, Infinity]) {
    const isOpen = ({ head, listed, missing }: Chain): boolean =>
      missing.length > 0 && (laterMax < Infinity || (isCut(listed, toTs) && !firstUnneeded(head, listed, toTs)))
    const open = chains.filter(isOpen).map(({ head }) => head)
    if (open.length === 0) break
    const listed = await listAll(open, query, laterMax)
    chains = chains.map(chain => (open.includes(chain.head) ? chainOf(chain.head, listed.get(chain.head)!) : chain))
  }
  return chains
}

const isCut = (listed: readonly MetaFile[], toTs: Ts): boolean =>
  listed.filter(({ checkpointTs }) => checkpointTs >= toTs).length >= groupSize

async function listGroups(head: MetaFile, { list, baseTs, toTs }: ChainQuery): Promise<MetaFile[]> {
  if (reachOf(head) <= baseTs || toTs <= baseTs) return []
  const filesOf = async (group: number, countMax: number): Promise<MetaFile[]> => {
    const files: MetaFile[] = []
    for await (const name of list(groupFolder(head.storeId, group))) {
      const file = parseMetaName(name)
      if (file !== undefined && files.push(file) >= countMax) break
    }
    return files
  }
  let last = groupOf(head.sequence)
  // An empty group counts as too early: it was pruned, or its files are ungrouped.
  for (let low = head.checkpointTs < toTs ? last : 0; low < last;) {
    const middle = Math.floor((low + last) / 2)
    const [sample] = await filesOf(middle, 1)
    if (sample !== undefined && sample.checkpointTs >= toTs) last = middle
    else low = middle + 1
  }
  const listed: MetaFile[] = []
  for (let group = last; group >= 0; group--) {
    const files = await filesOf(group, Infinity)
    listed.push(...files)
    if (files.length === 0 || files.some(({ earlierMaxTs }) => earlierMaxTs <= baseTs)) break
  }
  return listed
}

/**
 * Lists the whole folder. It holds the files of the interval, and the last one before it.
 * @param laterMax  of the files after the interval, it holds the first ones: at least half as many, and about this many at most
 */
async function listAll(
  heads: readonly MetaFile[],
  { list, baseTs, toTs }: ChainQuery,
  laterMax: number,
): Promise<Map<MetaFile, MetaFile[]>> {
  const newChain = (head: MetaFile) => ({
    head,
    before: [] as MetaFile[],
    within: [] as MetaFile[],
    later: [] as MetaFile[],
    lastSequence: head.sequence,
  })
  const chains = new Map(heads.map(head => [head.storeId, newChain(head)]))
  for await (const name of list()) {
    const file = parseMetaName(name)
    const chain = file && chains.get(file.storeId)
    if (file === undefined || chain === undefined || file.sequence > chain.head.sequence) continue
    if (file.checkpointTs >= toTs) {
      if (file.sequence > chain.lastSequence || chain.later.push(file) <= laterMax) continue
      chain.lastSequence = chain.later.map(one => one.sequence).sort((left, right) => left - right)[laterMax / 2]!
      chain.later = chain.later.filter(({ sequence }) => sequence <= chain.lastSequence)
    } else if (reachOf(file) > baseTs) chain.within.push(file)
    else if (file.sequence > (chain.before[0]?.sequence ?? 0)) chain.before = [file]
  }
  return new Map(
    [...chains.values()].map(({ head, before, within, later }) => [head, [...before, ...within, ...later]]),
  )
}
