// Checks the spin models of docs/design/store-leases.md and pauses.md, and that they detect each of their injected bugs.
import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'

const skip = spawnSync('spin', ['-V']).status !== 0 && 'needs spin'

const safety = /assertion violated.*isRivalElected/
const liveness = /assertion violated.*isPromised/
const leaseBugs = {
  BUG_PROMISE_FORGOTTEN_AT_RESTART: safety,
  BUG_EPOCH_REUSED: safety,
  BUG_LEASE_KEPT_IN_TRANSFER: safety,
  BUG_SUPPORT_FROM_RECEIPT: safety,
  BUG_TERM_ENDS_PROMISE: safety,
  BUG_OVERTAKEN_HEARTBEAT_ACCEPTED: safety,
  BUG_RELEASE_SENT_ONCE: liveness,
  BUG_SESSION_REUSED: liveness,
}

/** The bugs of pauses.pml, by the scenario that shows them. */
const pauseBugs = {
  THREE_VOTERS: [
    'BUG_OFFER_UNLIMITED',
    'BUG_HORIZON_FROM_RECEIPT',
    'BUG_ROUND_WITHOUT_HORIZON',
    'BUG_READ_AT_HORIZON',
    'BUG_WITHDRAWAL_WITHOUT_HORIZON',
    'BUG_VOTE_WITHOUT_HORIZON',
    'BUG_HORIZON_FORGOTTEN_AT_RESTART',
    'BUG_UNKNOWN_HORIZON_IGNORED',
    'BUG_BOUND_FROM_OLD_TIMESTAMP',
    'BUG_WAIT_ENDED_BY_ESTIMATE',
    'BUG_MAX_TS_NOT_SYNCED',
    'BUG_SPLIT_BELOW_FLOOR',
    'BUG_LEASE_KEPT_IN_TRANSFER',
    'BUG_TIMEOUT_NOW_WITHOUT_FLOOR',
    'BUG_OLD_TIMEOUT_NOW_ACCEPTED',
    'BUG_TRANSFER_FLOOR_KEPT',
    'BUG_ONLY_CLOCKS_COMPARED',
  ],
  FIVE_VOTERS: ['BUG_NOTICE_REPLACES_PROMISE'],
  MEMBERSHIP: [
    'BUG_APPEND_WITHOUT_FLOOR',
    'BUG_HORIZON_KEPT_IN_CHANGE',
    'BUG_SOLE_VOTER_BELOW_FLOOR',
    'BUG_LEADER_REMOVES_ITSELF',
  ],
}

/** The bugs in the confirmation of reads without a timestamp, each with its model and scenario. */
const readBugs = [
  ['leases.pml', 'BUG_EARLIER_HEARTBEAT_CONFIRMS'],
  ['leases.pml', 'BUG_RESPONSE_CONFIRMS_WITHOUT_PROMISE'],
  ['leases.pml', 'BUG_READ_IN_TRANSFER'],
  ['leases.pml', 'BUG_EPOCH_REUSED'],
  ['pauses.pml', 'BUG_READ_FROM_LEASE', 'THREE_VOTERS'],
  ['pauses.pml', 'BUG_ONE_RESPONSE_CONFIRMS', 'FIVE_VOTERS'],
] as const

/** Generates, compiles and runs spin's verifier. @returns its report */
function verify(model: string, macros: readonly string[]): string {
  // The searches of pauses.pml are so short that optimizing would cost more than it saves.
  const optimization = model === 'pauses.pml' ? '-O0' : '-O1'
  const cwd = mkdtempSync(join(tmpdir(), 'lease-model-'))
  try {
    copyFileSync(new URL(`../../../docs/design/${model}`, import.meta.url), join(cwd, model))
    execFileSync('spin', [...macros.map(name => `-D${name}`), '-a', model], { cwd })
    execFileSync('gcc', [optimization, '-w', '-DSAFETY', '-o', 'pan', 'pan.c'], { cwd })
    return execFileSync(join(cwd, 'pan'), { cwd, encoding: 'utf8' })
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

function testHolds(name: string, model: string, macros: readonly string[]): void {
  t.test(name, { skip }, async t => {
    const report = verify(model, macros)
    t.match(report, /errors: 0\n/)
    t.notMatch(report, /Search not completed|max search depth too small/)
    t.match(report, /"-end-"\s+\(1 of \d+ states\)/, 'only the end of the endless loop is unreachable')
  })
}

testHolds('no state of leases.pml violates an assertion', 'leases.pml', [])

for (const [bug, violation] of Object.entries(leaseBugs)) {
  t.test(`leases.pml detects ${bug}`, { skip }, async t => {
    // spin stops at the first violation, and a bug may break both properties.
    t.match(verify('leases.pml', violation === safety ? [bug, 'ONLY_SAFETY'] : [bug]), violation)
  })
}

for (const [scenario, bugs] of Object.entries(pauseBugs)) {
  testHolds(`no state of pauses.pml with ${scenario} violates an assertion`, 'pauses.pml', [scenario])
  for (const bug of bugs) {
    t.test(`pauses.pml with ${scenario} detects ${bug}`, { skip }, async t => {
      t.match(verify('pauses.pml', [scenario, bug, 'ONLY_HORIZONS']), /assertion violated/)
    })
  }
}

for (const [model, ...macros] of readBugs) {
  t.test(`${model} detects a stale read with ${macros[0]}`, { skip }, async t => {
    t.match(verify(model, [...macros, 'ONLY_READS']), /assertion violated/)
  })
}

testHolds('comparing clocks fails only because PD can pause too', 'pauses.pml', [
  'BUG_ONLY_CLOCKS_COMPARED',
  'PD_KEEPS_TIME',
])
