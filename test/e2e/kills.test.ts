/** SIGKILLs under load, fewer where the machine has little time. `karst verify kills --rounds 1000` is the long one. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { KillRoundsRun } from '../../src/verify/kill-rounds.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { rounds } from '../long.js'
import { seed } from '../seed.js'

const kills = rounds(3, 100)
const secondsMax = 240

t.test('no acknowledged write is lost and registers stay linearizable over many kills', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-e2e-'))
  const cluster = await ProcessCluster.start({ folder, stores: 3 })
  t.teardown(async () => {
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
  })
  t.comment(`again: karst verify kills --rounds ${kills} --seed ${seed}`)
  const run = await new KillRoundsRun({
    cluster,
    rounds: kills,
    secondsMax,
    targets: ['kill', 'kill-leader', 'kill-all'],
    writers: 8,
    seed,
    historyPath: undefined,
  }).run()
  t.same(run.reasons, [])
  t.equal(run.verdict, 'passed')
  t.ok(run.rounds === kills || run.seconds > secondsMax, `${run.rounds} rounds`)
  t.equal(run.faults.filter(fault => !fault.bit).length, 0, 'every kill killed')
  t.comment(
    `${run.rounds} rounds: ${run.acknowledged} acknowledged, ${run.unknown} unknown, ${run.refused} refused writes; serving again after median ` +
      `${run.recoveryMs.median} ms, max ${run.recoveryMs.max} ms; ${run.seconds.toFixed(0)} s`,
  )
})
