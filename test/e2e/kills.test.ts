/** SIGKILLs under load, fewer where the machine has little time. `karst verify kills --rounds 1000` is the long one. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { KillRoundsRun } from '../../src/verify/kill-rounds.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { isLong, rounds } from '../long.js'
import { seed } from '../seed.js'

const kills = rounds(3, 100)
const secondsMax = 240

async function checkKills(t: Test, isEncrypted: boolean): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'karst-e2e-'))
  const cluster = await ProcessCluster.start({ folder, stores: 3, isEncrypted })
  t.teardown(async () => {
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
  })
  t.comment(`again: karst verify kills --rounds ${kills} --seed ${seed}${isEncrypted ? ' --encrypted' : ''}`)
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
}

await t.test('no acknowledged write is lost and registers stay linearizable over many kills', t => checkKills(t, false))
if (isLong) await t.test('the same with encryption, while data keys rotate', t => checkKills(t, true))
