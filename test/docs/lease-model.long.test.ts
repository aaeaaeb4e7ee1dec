// Checks the spin model of docs/design/store-leases.md, and that it detects each of its injected bugs.
import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'

const model = new URL('../../../docs/design/leases.pml', import.meta.url)
const skip = spawnSync('spin', ['-V']).status !== 0 && 'needs spin'

const safety = /assertion violated.*isRivalElected/
const liveness = /assertion violated.*isPromised/
const bugs = {
  BUG_PROMISE_FORGOTTEN_AT_RESTART: safety,
  BUG_EPOCH_REUSED: safety,
  BUG_LEASE_KEPT_IN_TRANSFER: safety,
  BUG_SUPPORT_FROM_RECEIPT: safety,
  BUG_TERM_ENDS_PROMISE: safety,
  BUG_OVERTAKEN_HEARTBEAT_ACCEPTED: safety,
  BUG_RELEASE_SENT_ONCE: liveness,
  BUG_SESSION_REUSED: liveness,
}

/** Generates, compiles and runs spin's verifier. @returns its report */
function verify(...spinFlags: readonly string[]): string {
  const cwd = mkdtempSync(join(tmpdir(), 'lease-model-'))
  try {
    copyFileSync(model, join(cwd, 'leases.pml'))
    execFileSync('spin', [...spinFlags, '-a', 'leases.pml'], { cwd })
    execFileSync('gcc', ['-O1', '-w', '-DSAFETY', '-o', 'pan', 'pan.c'], { cwd })
    return execFileSync(join(cwd, 'pan'), { cwd, encoding: 'utf8' })
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

t.test('no state of the model violates an assertion', { skip }, async t => {
  const report = verify()
  t.match(report, /errors: 0\n/)
  t.notMatch(report, /Search not completed|max search depth too small/)
  t.match(report, /"-end-"\s+\(1 of \d+ states\)/, 'only the end of the endless loop is unreachable')
})

for (const [bug, violation] of Object.entries(bugs)) {
  t.test(`the model detects ${bug}`, { skip }, async t => {
    // spin stops at the first violation, and a bug may break both properties.
    const flags = violation === safety ? ['-DONLY_SAFETY'] : []
    t.match(verify(`-D${bug}`, ...flags), violation)
  })
}
