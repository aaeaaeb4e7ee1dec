/** A kill before each sync, and a full disk at each write, while encryption is turned on, rotated and turned off. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { buildShim } from '../../../bench/harness/fault-io.js'
import type { EncryptionSettings } from '../../../src/config/encryption-fields.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { rounds } from '../../long.js'
import { seed } from '../../seed.js'
import { addRow, encrypted, filesWith, newKeyFile, openFolder, rewrite, rowMarker, rowsIn } from './kit.js'
import { seededRandom } from '../../raft/random.js'

const temporary = temporaryFolder()
t.teardown(temporary.remove)
const root = realpathSync(temporary.path)
const shim = buildShim(root)
const child = fileURLToPath(new URL('./stage-child.js', import.meta.url))
const first = newKeyFile(join(root, 'first.key'))
const second = newKeyFile(join(root, 'second.key'))
const base = join(root, 'base')
const folder = join(root, 'data')
const trace = join(root, 'trace')
/** `npm run test:all` tries every 20th step, from one that the seed chooses. */
const stride = rounds(20, 1)
const random = seededRandom(seed)

/** The settings at the start, and those of a reload. A restart has the last ones. */
const stages: Readonly<Record<string, readonly EncryptionSettings[]>> = {
  enabling: [encrypted(first)],
  rotating: [encrypted(first), encrypted(second, { previousMasterKey: first })],
  disabling: [encrypted(second, { method: 'plaintext' })],
}

/** Runs a stage on a copy of `base`. */
async function run(settings: readonly EncryptionSettings[], fault: object): Promise<{ rows: number; wasHit: boolean }> {
  for (const path of [folder, trace]) rmSync(path, { recursive: true, force: true })
  cpSync(base, folder, { recursive: true })
  const running = spawn(process.execPath, [child, folder, JSON.stringify(settings)], {
    stdio: ['ignore', 'pipe', 'ignore'],
    env: { ...process.env, ...fault, LD_PRELOAD: shim, KARST_SHIM_PATH: folder, KARST_SHIM_TRACE: trace },
  })
  const [output] = await Promise.all([running.stdout.toArray(), once(running, 'close')])
  const wasHit = running.signalCode === 'SIGKILL' || (existsSync(trace) && /^write /m.test(readFileSync(trace, 'utf8')))
  return { rows: Number(output.join('').trim().split('\n').at(-1)), wasHit }
}

let rowsBefore = 0
const plain = await openFolder(base)
while (rowsBefore < 2) rowsBefore = await addRow(plain)
await plain.close()

t.test('one folder through all stages', async t => {
  for (const [name, settings] of Object.entries(stages)) {
    await t.test(name, async t => {
      for (const fault of ['KARST_SHIM_SYNC_KILL_NTH', 'KARST_SHIM_WRITE_FAIL_NTH']) {
        let hits = 0
        for (let nth = 1 + random.below(stride); ; nth += stride, hits++) {
          const { rows, wasHit } = await run(settings, { [fault]: String(nth) })
          if (!wasHit) break
          const storage = await openFolder(folder, settings.at(-1))
          const found = rowsIn(storage)
          const { keys, plaintextBytes, rewrite: ended } = await rewrite(storage)
          const isWhole = found >= Math.max(rows, rowsBefore) && rowsIn(storage) === found
          await storage.close()
          const isFinished =
            name === 'disabling'
              ? keys.length === 0
              : keys.length === 1 && plaintextBytes === 0 && filesWith(folder, rowMarker).length === 0
          if (!isWhole || !isFinished)
            t.fail(`${fault}=${nth}: ${found} of ${rows} rows, ${keys.length} keys, ${JSON.stringify(ended)}`)
        }
        t.ok(hits >= Math.floor(20 / stride), `${fault}: ${hits} steps`)
      }
      // The last run met no fault, and the next stage continues from it.
      rmSync(base, { recursive: true })
      cpSync(folder, base, { recursive: true })
      rowsBefore += 2
    })
  }
})
