/** `karst bench pitr`: the age, the cost and the replay rate of a continuous backup. bench/README.md describes the method. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { RestoredPoint } from '../../src/backup/restore-point.js'
import { destroyableRanges } from '../../src/backup/spaces.js'
import { physicalOf } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import { decodeCheckpoint, isLogFolder, logFolders } from '../../src/logbackup/format/continuous.js'
import { decodeMetadata } from '../../src/logbackup/format/metadata.js'
import { eachRound, inRounds, inTurn, newFolder, scoped, type Bench } from '../harness/bench.js'
import { BenchError, median } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import { printSection } from '../harness/section.js'
import { sectionOf, type Measure } from '../harness/verdicts.js'
import { buildGoLoader } from '../systems/go-load.js'
import { KarstCluster, unsplit } from '../systems/karst-cluster.js'
import { costMeasure, startTxnSide, type Cost } from '../tikv/cost.js'

const sampleMs = 50
/** The length of the load whose log is replayed. */
const loggedSeconds = 40

/** The contents of the files in a folder of the log. */
function filesIn(location: string, folder: string, suffix: string): Buffer[] {
  const path = join(location, readdirSync(location).find(isLogFolder)!, folder)
  return readdirSync(path, { recursive: true, encoding: 'utf8' }).flatMap(name =>
    name.endsWith(suffix) ? readFileSync(join(path, name)) : [],
  )
}

/** The time of the newest point that the location can restore. It is unknown for a moment while a new group's folder is empty. */
function checkpointMsOf(location: string): number | undefined {
  const lastIn = (folder: string): string => {
    const names = readdirSync(folder).filter(name => /^\d+(\.json)?$/.test(name))
    return join(folder, names.sort().at(-1) ?? '')
  }
  const newest = lastIn(lastIn(join(location, readdirSync(location).find(isLogFolder)!, logFolders.numbered)))
  if (!newest.endsWith('.json')) return undefined
  return physicalOf(decodeCheckpoint(readFileSync(newest), logCodec).checkpointTs)
}

/** The cluster with the log. */
interface Source {
  readonly location: string
  /** All that it has run so far. */
  transactions: number
  load(seconds: number): Promise<Cost>
}

async function measureCpu(bench: Bench, source: Source): Promise<Measure> {
  const { seconds, warmUp, inFlight } = bench.options
  const plain = await startTxnSide(bench)
  const pair = (round: number, length: number): Promise<[Cost, Cost]> =>
    inTurn(
      round,
      () => source.load(length),
      () => plain.cost(inFlight[0]!, length),
    )
  if (warmUp > 0) await pair(1, warmUp)
  return costMeasure(
    'server CPU time with a task ÷ without',
    'a task',
    await inRounds(bench, 'CPU time', round => pair(round, seconds)),
  )
}

/** Samples the age during one steady load, and takes the 99th percentile of each round. */
async function measureAge(bench: Bench, source: Source): Promise<Measure> {
  const { rounds, seconds } = bench.options
  let checkpointMs = 0
  const sample = async (): Promise<number[][]> => {
    // An idle log writes its checkpoint less often, so the first round begins after a flush.
    await pause(1_000 * seconds)
    return await inRounds(bench, 'the age of the restorable point', async () => {
      const ages: number[] = []
      for (const untilMs = performance.now() + 1_000 * seconds; performance.now() < untilMs; await pause(sampleMs)) {
        checkpointMs = checkpointMsOf(source.location) ?? checkpointMs
        // All processes share this machine's clock.
        ages.push((Date.now() - checkpointMs) / 1_000)
      }
      return ages
    })
  }
  const [, samples] = await Promise.all([source.load((rounds + 1) * seconds + 1), sample()])
  const p99 = (ages: readonly number[]): number =>
    ages.toSorted((left, right) => left - right)[Math.floor(0.99 * ages.length)]!
  const all = samples.flat()
  const note = `over all ${all.length} samples, the median is ${median(all).toFixed(2)} s, and the p99 ${p99(all).toFixed(2)} s.`
  return { name: 'age of the restorable point, p99', unit: 's', rounds: samples.map(p99), required: 15, note }
}

/** Restores the log into an emptied cluster in each round. The rounds alternate with transactions on the source, without a task. */
async function measureReplay(bench: Bench, source: Source): Promise<Measure> {
  const [{ seconds, records }, logged] = [bench.options, source.transactions]
  const target = await KarstCluster.start(bench, { settings: [unsplit] })
  const { client } = target
  const [txnRates, replayRates, wholeSeconds]: [number[], number[], number[]] = [[], [], []]
  for (const _ of eachRound(bench, 'replay')) {
    txnRates.push((await source.load(seconds)).operations / seconds)
    await client.raw.deleteRange({ all: true })
    for (const range of destroyableRanges) await client.destroyRange({ ...range, unbounded: true })
    const startedMs = performance.now()
    const output = await target.command(['backup', 'restore', source.location, '--to', 'latest', '--json'])
    wholeSeconds.push((performance.now() - startedMs) / 1_000)
    const { changes, keys, replayMs } = JSON.parse(output) as RestoredPoint
    if (changes < 2 * logged || keys !== records)
      throw new BenchError(`the restore has ${keys} of ${records} keys, and ${changes} of ${2 * logged} changes`)
    replayRates.push((1_000 * logged) / replayMs)
  }
  const [replayed, committed] = [replayRates, txnRates].map(rates => median(rates).toFixed(0))
  return {
    name: 'rate of replay ÷ rate of transactions',
    unit: '×',
    rounds: replayRates.map((rate, at) => rate / txnRates[at]!),
    required: 3,
    isRate: true,
    note:
      `${replayed} and ${committed} transactions per second. The log has ${logged} transactions on ${records} keys, ` +
      `and the whole restore, with its base, takes ${median(wholeSeconds).toFixed(1)} s.`,
  }
}

function checkLog({ location, transactions }: Source): void {
  const records = filesIn(location, logFolders.meta, '.meta')
    .flatMap(bytes => decodeMetadata(bytes).fileGroups.flatMap(group => group.dataFilesInfo))
    .reduce((sum, { cf, numberOfEntries }) => sum + (cf === 'write' ? Number(numberOfEntries) : 0), 0)
  if (records < 2 * transactions)
    throw new BenchError(`the log has ${records} rows, but ${2 * transactions} were written`)
}

export async function runPitr(bench: Bench, parts: readonly string[]): Promise<void> {
  await buildGoLoader(bench.signal)
  const location = join(newFolder(bench, 'backup'), 'backup')
  const side = await startTxnSide(bench)
  const source: Source = {
    location,
    transactions: 0,
    load: async seconds => {
      const cost = await side.cost(bench.options.inFlight[0]!, seconds)
      source.transactions += cost.operations
      return cost
    },
  }
  await side.cluster.command(['backup', 'create', location, '--continuous'])
  const results: Measure[] = []
  try {
    if (parts.includes('cpu')) results.push(await scoped(bench, inner => measureCpu(inner, source)))
    if (parts.includes('age')) results.push(await measureAge(bench, source))
    if (source.transactions === 0) await source.load(loggedSeconds)
    await side.cluster.command(['backup', 'stop'])
    checkLog(source)
    if (parts.includes('replay')) results.push(await measureReplay(bench, source))
  } finally {
    printSection(bench, sectionOf(results))
  }
}
