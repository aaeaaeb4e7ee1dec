/** packaging/cluster/backup-job.mjs, with a `karst` that prints prepared results. `npm run check:cluster` runs it with the real one. */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import t from 'tap'
import { backupFiles } from '../../src/deploy/services/backup.js'
import { parseTopology } from '../../src/deploy/topology.js'
import { writeFiles } from '../install/kit.js'
import { folder } from '../cli/kit.js'

const root = folder(t)
const hourMs = 3_600_000
/** The base was due twelve hours ago. */
const at = new Date(Date.now() - 12 * hourMs).toISOString().substring(11, 16)
const base = (hoursAgo: number, more = {}): unknown => ({
  status: 'complete',
  clusterId: '7',
  log: 'log-1',
  ts: String(BigInt(Date.now() - hoursAgo * hourMs) << 18n),
  ...more,
})
const running = { kind: 'karst', state: 'running', hasEnded: false }
const status = (leader: string, ...kinds: string[]): unknown => ({
  clusterId: '7',
  members: [{ name: leader, isLeader: true }],
  problems: kinds.map(kind => ({ kind })),
})
const usual = {
  'ctl-status': status('pd-db-1'),
  'ctl-gc': { barriers: [{ owner: 'backup-0123456789ab', leftMs: hourMs / 2 }] },
  'backup-status': { task: running },
  'backup-list': { backups: [base(13)] },
  'backup-create': { name: 'new', rows: 1 },
  'backup-prune': { files: 0 },
  /** Replaces the result of its name once a backup was created. */
  'backup-list.next': { backups: [base(13), base(0)] },
}
const karst = `#!/bin/sh
cd "$(dirname "$0")"
[ "$3" != --help ] || exec cat help
case "$2" in create|prune) echo "$@" >> changes; esac
[ ! -e "$1-$2.hangs" ] || exec sleep 600
case "$*" in *--quick*) ! cat "$1-$2.quick" 2>/dev/null || exit; esac
case "$*" in *--key-file*) [ -e created ] || ! cat "$1-$2.keyed" 2>/dev/null || exit; esac
[ -e created ] && cat "$1-$2.next" 2>/dev/null || cat "$1-$2"
[ "$2" != create ] || touch created`
let runs = 0
let output = ''

/** @returns the exit code, and the commands that change the location */
function run(results: Record<string, unknown>, keys = 's3-access-key-id = "a"\ns3-secret-access-key = "b"'): string {
  const topology = parseTopology(
    't',
    `[backup]\nlocation = "s3://b/k"\nat = "${at}"\n${keys}\n[[host]]\naddress = "db-1"\nservices = ["pd", "node"]`,
  )
  const path = join(root, String(runs++))
  writeFiles(path, {
    karst,
    ...Object.fromEntries(
      backupFiles(topology.hosts[0]!, topology, topology.backup!).map(file => [basename(file.path), file.text]),
    ),
    ...Object.fromEntries(
      Object.entries({ ...usual, ...results }).map(([name, result]) => [name, JSON.stringify(result)]),
    ),
  })
  const {
    status: code,
    stdout,
    stderr,
  } = spawnSync(process.execPath, [join(path, 'backup-job.mjs'), path, 'run'], {
    env: { PATH: `${path}:/usr/bin:/bin`, ...('ctl-status.hangs' in results && { KARST_BACKUP_JOB_LIMIT_MS: '200' }) },
    encoding: 'utf8',
  })
  output = stdout + stderr
  const changes = existsSync(join(path, 'changes')) ? readFileSync(join(path, 'changes'), 'utf8') : ''
  return [code, ...changes.trim().split('\n')].join('; ').replace(/backup | s3:\S+| --pd \S+| --json|; $/g, '')
}

const prune = 'prune --keep 14d --yes'

t.test("the host of PD's leader takes a base that is due, and prunes", async t => {
  t.equal(run({}), `0; create; ${prune}`)
  t.equal(run({ 'backup-list': { backups: [base(11)] } }), `0; ${prune}`)
  const unusable = [{ status: 'incomplete' }, { status: 'damaged' }, { log: null }, { isAheadOfLog: true }].map(more =>
    base(1, more),
  )
  t.equal(run({ 'backup-list': { backups: unusable } }), `0; create; ${prune}`)
  t.equal(run({ 'ctl-status': status('pd-db-2') }), '0')
  t.equal(
    run({ 'ctl-gc': { barriers: [{ owner: 'backup-0123456789ab', leftMs: hourMs - 60_000 }] } }),
    '0',
    'another host is at work',
  )
  const ofTenant = { owner: 'shop/backup-0123456789ab', reason: 'backup to s3://b/k', leftMs: hourMs }
  t.equal(run({ 'ctl-gc': { barriers: [ofTenant] } }), `0; create; ${prune}`, "a client's barrier is not a backup")
})

t.test('it asks for plaintext only if the topology does, and the command knows the flag', async t => {
  const plaintext = '[encryption]\nmaster-key = "/m"\nbackup-key = false'
  t.equal(run({ help: '--plaintext' }, plaintext), `0; create --plaintext; ${prune}`)
  t.equal(run({ help: '--hold' }, plaintext), `0; create; ${prune}`)
  t.equal(run({ help: '--plaintext' }), `0; create; ${prune}`)
})

t.test('it does not prune without the base, or with a command that may be too old', async t => {
  t.equal(run({ 'backup-create': { error: { message: 'refused' } } }), '1; create')
  t.equal(run({ 'backup-list.next': usual['backup-list'] }), '1; create')
  t.equal(run({ 'ctl-status': status('pd-db-1', 'versions') }), '0')
  t.equal(run({ 'ctl-status.next': status('pd-db-1', 'versions') }), '0; create')
})

t.test("it does not prune another cluster's location, and does not repeat a backup that is no base", async t => {
  const refusal = { error: { message: 'the location belongs to another cluster' } }
  t.equal(run({ 'backup-list': { backups: [base(1, { clusterId: '8' })] }, 'backup-create': refusal }), '1; create')
  t.equal(run({ 'backup-list.next': { backups: [base(0, { isAheadOfLog: true })] } }), '1; create')
  t.ok(existsSync(join(root, String(runs - 1), 'missed')))
  t.equal(run({ missed: '' }), '1')
  t.equal(run({ missed: '', 'backup-list': { backups: [base(1)] } }), `0; ${prune}`)
})

t.test('it resumes a log, and starts one only for deploy', async t => {
  t.equal(run({ 'backup-status': { task: { ...running, state: 'failed' } } }), `0; create --continuous; ${prune}`)
  for (const task of [null, { ...running, state: 'failed', hasEnded: true }, { ...running, kind: 'br' }])
    t.equal(run({ 'backup-status': { task } }), '1')
  t.equal(run({ start: '', 'backup-status': { task: null } }), '0; create --continuous')
  t.equal(run({ start: '' }, ''), '0; create --node-credentials')
})

t.test('the job prints warnings as text, gives a new log its base, and has a time limit', async t => {
  const warned = { ...(status('pd-db-1') as object), warnings: [{ kind: 'too-few-nodes', text: 'one node' }] }
  const withoutBase = {
    'backup-status': { task: { ...running, baseTs: null } },
    'backup-status.next': usual['backup-status'],
    'backup-list': { backups: [base(11)] },
  }
  t.equal(run({ 'ctl-status': warned, ...withoutBase }), `0; create; ${prune}`)
  t.match(output, 'warning: one node')
  t.equal(run({ 'ctl-status.hangs': true }), '1')
  t.match(output, "stopped at the job's time limit")
})

t.test('a log that cannot use the backups does not get one every ten minutes', async t => {
  // The journal has overflowed after the day's base, and the stalled log does not reach the new backup.
  const overflowed = {
    'backup-status': { task: { ...running, baseTs: null } },
    'backup-list': { backups: [base(11)] },
    'backup-list.next': { backups: [base(11), base(0, { isAheadOfLog: true })] },
  }
  t.equal(run(overflowed), '1; create')
  t.ok(existsSync(join(root, String(runs - 1), 'missed')))
  t.equal(run({ ...overflowed, missed: '' }), '1')

  const failing = (...hoursAgo: number[]): string =>
    run({
      'backup-status': { task: { ...running, state: 'failed' } },
      'backup-list': { backups: hoursAgo.map(hours => base(hours)) },
    })
  t.equal(failing(7, 2, 1), `0; create --continuous; ${prune}`)
  t.equal(failing(5, 2, 1), '1')
  t.match(output, 'the log has failed after 3 backups in 6 hours')
})

await t.test('an encrypted base is checked with its key, and replaced if it lacks a file', async t => {
  const keys = '[encryption]\nmaster-key = "/keys/m"'
  const unchecked = { 'backup-status': { task: { ...running, baseUnchecked: 'give its key with --key-file' } } }
  const today = { ...unchecked, 'backup-list': { backups: [base(1)] } }
  t.notMatch(run({ ...today, 'backup-status.keyed': { task: running } }, keys), /create/)
  t.match(run({ ...today, 'backup-status.keyed': { task: { ...running, baseTs: null } } }, keys), /^0; create/)
})

await t.test("the log's files are checked only when the last good check is hours old", async t => {
  const hasChecked = (): boolean => existsSync(join(root, String(runs - 1), 'checked'))
  const today = { 'backup-list': { backups: [base(1)] } }
  t.same([run(today), hasChecked()], [`0; ${prune}`, true])
  const damaged = { ...today, 'backup-status': { task: { ...running, baseTs: null } } }
  const quick = { 'backup-status.quick': { task: running } }
  t.same([run({ ...damaged, ...quick }), hasChecked()], ['1; create', false])
  t.equal(run({ ...damaged, ...quick, checked: '' }), `0; ${prune}`)
})
