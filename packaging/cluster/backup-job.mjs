// @ts-check
// Usage: node backup-job.mjs FOLDER run | status
//
// `karst cluster` copies this file to each PD host, where a timer runs it every ten minutes. Only the host of PD's leader acts, so the
// backups go on while PD has a quorum. Whether a base is due follows from the location, so a day that was missed is caught up. The file
// uses only the `karst` command, which lets it work on hosts that still run an older release.
//
// The timer never starts a log. After `karst backup stop`, an unsafe recovery or the start of a clone, that is the operator's decision.
// `karst cluster deploy` requests it with the file `start` in the state directory.
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const [folder = '', command = ''] = process.argv.slice(2)
const read = (/** @type {string} */ name) => JSON.parse(readFileSync(join(folder, name), 'utf8'))
/** @type {{ member: string, connection: string[], environment: Record<string, string>, at: string, keep: string }} */
const job = read('job.json')
/** @type {{ location: string, flags: string[], logFlags: string[], environment: Record<string, string> }} */
const target = read('location.json')
const stateFolder = process.env['STATE_DIRECTORY'] ?? folder
const [startPath, donePath] = [join(stateFolder, 'start'), join(stateFolder, 'done')]
const dayMs = 86_400_000
/** A running backup renews its GC barrier to an hour every minute. */
const renewedLeftMs = 57 * 60_000

/** @param {string[]} words @returns the command's JSON, also if it reports problems with its exit code */
function karst(...words) {
  const env = { ...process.env, ...job.environment, ...target.environment }
  const { stdout, stderr, error } = spawnSync('karst', [...words, '--json'], { env, encoding: 'utf8', maxBuffer: 256 << 20 })
  const result = stdout?.startsWith('{') ? JSON.parse(stdout) : { error: error ?? { message: stderr.trim() } }
  if (result.error !== undefined) throw new Error(`karst ${words[0]} ${words[1]}: ${result.error.message}`)
  for (const warning of result.warnings ?? []) console.log(`warning: ${warning}`)
  return result
}

const inLocation = (/** @type {string} */ verb, /** @type {string[]} */ ...more) => karst('backup', verb, target.location, ...target.flags, ...more)
const logTask = () => karst('backup', 'status', ...job.connection, '--timeout', '10s').task

/** PD's leader may have changed since another host began, and two commands must not resume one backup together. */
const isAnotherRunning = () =>
  karst('ctl', 'gc', ...job.connection).barriers.some(
    (/** @type {{ reason: string, leftMs: number }} */ { reason, leftMs }) => reason.startsWith('backup to ') && leftMs > renewedLeftMs,
  )

function createBase(/** @type {boolean} */ startsLog) {
  const { name, rows } = inLocation('create', ...job.connection, ...(startsLog ? target.logFlags : []))
  console.log(`created the base ${name} in ${target.location}: ${rows} rows`)
}

/** @param {number} sinceMs */
const hasBase = sinceMs =>
  inLocation('list').backups.some(
    (/** @type {{ status: string, ts: string, log?: string | null, isAheadOfLog?: true }} */ { status, ts, log, isAheadOfLog }) =>
      status === 'complete' && typeof log === 'string' && !isAheadOfLog && Number(BigInt(ts) >> 18n) >= sinceMs,
  )

async function start() {
  while (isAnotherRunning()) await sleep(10_000)
  createBase(true)
}

/** During an upgrade, this host's command may be older than the files that a store writes, and would take them for missing. */
function isOwnTurn() {
  /** @type {{ members: { name: string, isLeader: boolean }[], problems: { kind: string }[] }} */
  const { members, problems } = karst('ctl', 'status', ...job.connection)
  if (!members.some(({ name, isLeader }) => isLeader && name === job.member)) return false
  const isUpgrading = problems.some(({ kind }) => kind === 'versions')
  if (isUpgrading) console.log('the stores run different releases, so bases and pruning wait for the end of the upgrade')
  return !isUpgrading
}

function tick() {
  if (!isOwnTurn()) return
  const task = logTask()
  if (task === null || task.kind !== 'karst' || task.hasEnded)
    throw new Error('the continuous backup does not run: see `karst backup status`, and start it with `karst cluster deploy`')
  const atMs = Date.parse(`1970-01-01T${job.at}:00Z`)
  const dueMs = Math.floor((Date.now() - atMs) / dayMs) * dayMs + atMs
  const mark = `${dueMs} ${target.location}`
  const mustResume = task.state === 'failed' || task.state === 'paused'
  if (!mustResume && existsSync(donePath) && readFileSync(donePath, 'utf8') === mark) return
  if (mustResume || !hasBase(dueMs)) {
    if (isAnotherRunning()) return console.log('another backup is running')
    createBase(mustResume)
    if (!hasBase(dueMs)) throw new Error('the new backup is not a base of the log: see `karst backup status`')
  }
  if (!isOwnTurn()) return
  console.log(`pruned ${inLocation('prune', '--keep', job.keep, '--yes').files} files that the last ${job.keep} do not need`)
  writeFileSync(donePath, mark)
}

try {
  if (command === 'status') console.log(JSON.stringify(logTask()))
  else if (!existsSync(startPath)) tick()
  else {
    rmSync(startPath)
    await start()
  }
} catch (failure) {
  console.error(/** @type {Error} */ (failure).message)
  process.exitCode = 1
}
