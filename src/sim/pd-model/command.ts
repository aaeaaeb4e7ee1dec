import { InvalidArgumentError, Option, type Command } from 'commander'
import { storeLimitMax } from '../../pd/core/schedule/config.js'
import { OracleFailure } from '../failure.js'
import { cases, runCase, type CaseResult, type CaseName, type ModelSize } from './cases.js'
import { measureRepair, type RepairResult } from './repair.js'
import { measureScale, type ScaleResult } from './scale.js'

interface Flags extends Omit<ModelSize, 'seed'> {
  readonly seed?: number
  readonly case?: CaseName | 'all'
  readonly add?: number
  readonly repair?: number
  readonly json?: true
}

const between =
  (min: number, max: number) =>
  (text: string): number => {
    const value = Number(text)
    if (!Number.isInteger(value) || value < min || value > max) {
      throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}`)
    }
    return value
  }

/** Registers `karst sim pd`, which shares --seed and --json with `karst sim`. */
export function addPdModel(sim: Command): void {
  const names = Object.keys(cases) as CaseName[]
  sim
    .command('pd')
    .description('run PD against modelled stores, to measure its cost or test scheduling; accepts --seed and --json')
    .option('--stores <n>', 'initial number of stores', between(4, 10_000), 9)
    .option('--regions <n>', 'number of 96 MiB regions', between(10, 4_000_000), 900)
    .option(
      '--store-limit <n>',
      'schedule.store-limit in regions/minute (real default: 15)',
      between(1, storeLimitMax),
      200,
    )
    .option(
      '--add <n>',
      'stores to add and fill, which is the slowest phase (default: 1% of --stores)',
      between(0, 10_000),
    )
    .addOption(
      new Option('--case <name>', 'run a scheduling scenario instead of measuring cost').choices([...names, 'all']),
    )
    .addOption(
      new Option('--repair <GB>', 'measure the repair of a lost store of this size, on three nodes of 32 stores')
        .argParser(between(1, 20_000))
        .conflicts(['case', 'add', 'stores', 'regions', 'storeLimit']),
    )
    .action((_flags: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>()
      if (flags.repair !== undefined) return runRepair(flags.repair, flags)
      for (const name of flags.case === 'all' ? names : [flags.case]) runOne(name, flags)
    })
}

function runOne(name: CaseName | undefined, { seed = 1, stores, regions, storeLimit, add, json }: Flags): void {
  const size = { seed, stores, regions, storeLimit }
  const print = (facts: object, text: string): void => {
    process.stdout.write(`${json ? JSON.stringify({ case: name ?? 'scale', size, ...facts }) : text}\n`)
  }
  try {
    if (name === undefined) {
      const result = measureScale(size, add)
      print({ ok: true, ...result }, scaleText(size, result))
    } else {
      const result = runCase(name, size)
      print({ ok: true, ...result }, `✓ ${name.padEnd(18)} ${caseText(result)}`)
    }
  } catch (error) {
    if (!(error instanceof OracleFailure)) throw error
    process.exitCode = 1
    const { rule, facts } = error
    const replay = `karst sim pd --seed ${seed} --stores ${stores} --regions ${regions} --store-limit ${storeLimit}`
    const which = name !== undefined ? ` --case ${name}` : add !== undefined ? ` --add ${add}` : ''
    print({ ok: false, rule, facts }, `✗ ${rule}: ${facts}\n  replay   ${replay}${which}`)
  }
}

function runRepair(gigabytes: number, { seed = 1, json }: Flags): void {
  const size = { seed, storesPerNode: 32, storeBytes: gigabytes * 1e9 }
  const result = measureRepair(size)
  process.stdout.write(`${json ? JSON.stringify({ case: 'repair', size, ok: true, ...result }) : repairText(result)}\n`)
}

const mibText = (bytesPerSecond: number): string => `${(bytesPerSecond / 2 ** 20).toFixed(1)} MiB/s`

const repairText = ({ regions, lostBytes, seconds, halfway, ...result }: RepairResult): string =>
  [
    `✓ sim pd  a lost store of ${Math.round(lostBytes / 1e9)} GB, among ${regions} regions`,
    `  repair      ${seconds} s simulated (${(seconds / 3_600).toFixed(2)} h), ${mibText(result.bytesPerSecond)}`,
    `  snapshots   ${result.replicaMoves} from ${result.sources} stores, at most ${mibText(result.nodeBytesPerSecondMax)} from a node`,
    `  time left   halfway PD predicted ${halfway.predictedSeconds} s, and it took ${halfway.seconds} s`,
  ].join('\n')

const percent = (share: number): string => `${(100 * share).toFixed(1)} %`

const caseText = ({
  seconds,
  leaderMoves,
  replicaMoves,
  regions,
  leaderSpread,
  dataSpread,
  peers,
}: CaseResult): string =>
  `${seconds} s simulated, ${replicaMoves} replicas and ${leaderMoves} leaders moved; ${regions} regions, ` +
  `leaders ±${percent(leaderSpread)}, data ±${percent(dataSpread)}, ${peers.toFixed(1)} peers a store`

const scaleText = ({ stores, regions }: ModelSize, result: ScaleResult): string =>
  [
    `✓ sim pd  ${stores} stores, ${regions} regions`,
    `  heartbeats  ${result.beatsPerSecond} regions/s, ${result.firstBeatsPerSecond} the first time (without sockets and decoding)`,
    `  memory      ${Math.round((result.heapBytesPerRegion * 1e6) / 2 ** 20)} MiB of PD's heap per million regions; ` +
      `peak RSS ${Math.round(result.rssBytes / 2 ** 20)} MiB, with the model's own copy of them`,
    `  one core    ${percent(result.idleLoad)} idle`,
    ...(result.storesAdded === 0
      ? []
      : [
          `  balance     ${result.storesAdded} stores added: ${caseText(result)}; ${percent(result.balancingLoad)} of a core`,
        ]),
  ].join('\n')
