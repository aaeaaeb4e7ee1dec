/** `karst bench shape overwrites`: how much disk a store needs while its rows are overwritten at full speed, and what the limit costs. */
import { newFolder, type Bench } from '../harness/bench.js'
import { say } from '../harness/progress.js'
import { fixed, percent, printSection, tableOf } from '../harness/section.js'
import { OverwrittenEngine, type OverwriteFigures } from './overwritten-engine.js'

const scale = 256
const peakRatioMax = 1.5
/** Garbage levels off within half a pass on the short disk, and later on the ample one. */
const short = { diskShare: 0.5, passes: 1 } as const
const ample = { role: 'leader', diskShare: 0.05, passes: 2 } as const
const cases = [ample, { role: 'leader', ...short }, { role: 'follower', ...short }] as const

export async function runOverwrites(bench: Bench): Promise<void> {
  const { options, signal } = bench
  const common = { scale, signal, seed: options.seed, rowsBytes: options.mib * 2 ** 20 * scale }
  const results: ((typeof cases)[number] & OverwriteFigures)[] = []
  for (const one of cases) {
    say(`a ${one.role} whose rows fill ${percent(one.diskShare)} of its disk`)
    results.push({ ...one, ...(await OverwrittenEngine.measure({ ...common, ...one, path: newFolder(bench) })) })
  }
  const rows = results.map(result => ({
    role: result.role,
    'rows ÷ disk': percent(result.diskShare),
    'peak tables ÷ rows': fixed(result.peakRatio, 2),
    mean: fixed(result.meanRatio, 2),
    'write amplification': fixed(result.writeAmplification, 1),
    'MiB/s': fixed(result.bytesPerSecond / 2 ** 20, 1),
    'rate ÷ ample': fixed(result.bytesPerSecond / results[0]!.bytesPerSecond, 2),
  }))
  printSection(bench, {
    ...tableOf(rows),
    notes: [
      `Sizes are divided by ${scale}, so the rows stand for ${fixed(common.rowsBytes / 2 ** 30, 1)} GiB.`,
      `On the half-full disk the peak must not exceed ${peakRatioMax}. The other figures cover the second half of the overwrites.`,
    ],
    figures: { results },
    isMet: results.every(({ diskShare, peakRatio }) => diskShare === ample.diskShare || peakRatio <= peakRatioMax),
  })
}
