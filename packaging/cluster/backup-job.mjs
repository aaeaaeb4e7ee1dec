// @ts-check
// Usage: node backup-job.mjs FOLDER run | status
//
// `karst cluster` copies this file to each PD host, where a timer runs it every ten minutes. Only the host of PD's leader acts, so the
// backups go on while PD has a quorum. Whether a base is due follows from the location, so a day that was missed is caught up. The file
// uses only the `karst` command, which lets it work with the previous release too.
//
// The timer never starts a log. After `karst backup stop`, an unsafe recovery or the start of a clone, that is the operator's decision.
// `karst cluster deploy` requests it with the file `start` in the state directory.
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const [folder = '', command = ''] = process.argv.slice(2)
const read = (/** @type {string} */ name) => JSON.parse(readFileSync(join(folder, name), 'utf8'))
/** @type {{ member: string, connection: string[], environment: Record<string, string>, at: string, keep: string, allowsPlaintext?: true }} */
const job = read('job.json')
/** @type {{ location: string, flags: string[], logFlags: string[], environment: Record<string, string> }} */
const target = read('location.json')
const stateFolder = process.env['STATE_DIRECTORY'] ?? folder
const [startPath, donePath, missedPath] = [join(stateFolder, 'start'), join(stateFolder, 'done'), join(stateFolder, 'missed')]
const checkedPath = join(stateFolder, 'checked')
const dayMs = 86_400_000
/** A backup that did not become a base, as beside a stalled log, is a full copy that nothing prunes. The next attempt waits this long. */
const retryMs = 6 * 3_600_000
/** A check of the files lists the whole log since the newest base, so it is not repeated for this long. */
const checkMs = 6 * 3_600_000
/** Resuming a failed log takes a backup too. So a log that keeps failing is not resumed once that period has this many. */
const recentBackupsMax = 3
/**
 * A command that hangs, as on a dead mount, would keep the timer from ever starting the job again. So the job fails after this long. The
 * next run resumes an unfinished base.
 */
const limitMs = Number(process.env['KARST_BACKUP_JOB_LIMIT_MS'] ?? 12 * 3_600_000)
const startedMs = performance.now()
/** A running backup renews its GC barrier to an hour every minute. */
const renewedLeftMs = 57 * 60_000
/** The owner of that barrier. Only an admin can use it: PD puts the name of any other certificate in front. */
const backupOwner = /^backup-[\da-f]{12}$/

/** @param {string[]} words @returns the command's JSON, also if it reports problems with its exit code */
function karst(...words) {
  const env = { ...process.env, ...job.environment, ...target.environment }
  const timeout = Math.max(1, Math.ceil(startedMs + limitMs - performance.now()))
  const { stdout, stderr, error } = spawnSync('karst', [...words, '--json'], { env, encoding: 'utf8', maxBuffer: 256 << 20, timeout, killSignal: 'SIGKILL' })
  if (error !== undefined && 'code' in error && error.code === 'ETIMEDOUT')
    throw new Error(`karst ${words[0]} ${words[1]} was stopped at the job's time limit of ${limitMs / 1_000} s: check the location`)
  const result = stdout?.startsWith('{') ? JSON.parse(stdout) : { error: error ?? { message: stderr.trim() } }
  if (result.error !== undefined) throw new Error(`karst ${words[0]} ${words[1]}: ${result.error.message}`)
  for (const warning of result.warnings ?? []) console.log(`warning: ${warning.text ?? warning}`)
  return result
}

const inLocation = (/** @type {string} */ verb, /** @type {string[]} */ ...more) => karst('backup', verb, target.location, ...target.flags, ...more)

const isRecent = (/** @type {string} */ path, /** @type {number} */ ms) => Math.abs(Date.now() - (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0)) < ms

const statusWords = ['backup', 'status', ...job.connection, '--timeout', '10s']

/** It gives the location's key only if the command asks for it: the log may be in another location, or have no key. */
function logTask() {
  const { task } = karst(...statusWords)
  const at = target.flags.indexOf('--key-file')
  return at >= 0 && task?.baseUnchecked?.includes('--key-file') ? karst(...statusWords, ...target.flags.slice(at, at + 2)).task : task
}

/** The task, with a check of its files if one is due. */
function timerTask() {
  if (isRecent(checkedPath, checkMs)) return karst(...statusWords, '--quick').task
  const task = logTask()
  if (task?.baseTs === null) rmSync(checkedPath, { force: true })
  else writeFileSync(checkedPath, '')
  return task
}

/** PD's leader may have changed since another host began, and two commands must not resume one backup together. */
const isAnotherRunning = () =>
  karst('ctl', 'gc', ...job.connection).barriers.some(
    (/** @type {{ owner: string, leftMs: number }} */ { owner, leftMs }) => backupOwner.test(owner) && leftMs > renewedLeftMs,
  )

/** The previous release neither knows the flag nor needs it. */
const plaintextFlags = () =>
  job.allowsPlaintext && spawnSync('karst', ['backup', 'create', '--help'], { encoding: 'utf8' }).stdout?.includes('--plaintext') ? ['--plaintext'] : []

function createBase(/** @type {boolean} */ startsLog) {
  const { name, rows } = inLocation('create', ...job.connection, ...(startsLog ? target.logFlags : []), ...plaintextFlags())
  console.log(`created the base ${name} in ${target.location}: ${rows} rows`)
}

const timeOf = (/** @type {string} */ ts) => Number(BigInt(ts) >> 18n)

function checkMayResume() {
  const recent = inLocation('list').backups.filter(
    (/** @type {{ ts?: string }} */ { ts }) => ts !== undefined && Math.abs(Date.now() - timeOf(ts)) < retryMs,
  )
  if (recent.length >= recentBackupsMax)
    throw new Error(`the log has failed after ${recent.length} backups in ${retryMs / 3_600_000} hours, so the job waits: see \`karst backup status\``)
}

/**
 * A mistyped location may have another cluster's bases, and must not be pruned.
 * @param {string} ownId @param {number} sinceMs @returns {object | undefined}
 */
const newestBase = (ownId, sinceMs) =>
  inLocation('list').backups.findLast(
    (/** @type {{ status: string, clusterId: string, ts: string, log: string | null, isAheadOfLog?: true }} */ one) =>
      one.status === 'complete' &&
      one.clusterId === ownId &&
      one.log !== null &&
      !one.isAheadOfLog &&
      timeOf(one.ts) >= sinceMs,
  )

async function start() {
  while (isAnotherRunning()) await sleep(10_000)
  createBase(true)
}

/**
 * During an upgrade, this host's command may be older than the files that a store writes, and would take them for missing.
 * @returns the cluster's id, if this host should act
 */
function ownTurn() {
  /** @type {{ clusterId: string, members: { name: string, isLeader: boolean }[], problems: { kind: string }[] }} */
  const { clusterId, members, problems } = karst('ctl', 'status', ...job.connection)
  if (!members.some(({ name, isLeader }) => isLeader && name === job.member)) return undefined
  if (!problems.some(({ kind }) => kind === 'versions')) return clusterId
  console.log('the stores run different releases, so bases and pruning wait for the end of the upgrade')
  return undefined
}

function tick() {
  const clusterId = ownTurn()
  if (clusterId === undefined) return
  const task = timerTask()
  if (task === null || task.kind !== 'karst' || task.hasEnded)
    throw new Error('the continuous backup does not run: see `karst backup status`, and start it with `karst cluster deploy`')
  const atMs = Date.parse(`1970-01-01T${job.at}:00Z`)
  const dueMs = Math.floor((Date.now() - atMs) / dayMs) * dayMs + atMs
  const mark = `${dueMs} ${target.location}`
  const mustResume = task.state === 'failed' || task.state === 'paused'
  // The day's base may be that of an earlier log.
  const hasBase = task.baseTs !== null
  if (!mustResume && hasBase && existsSync(donePath) && readFileSync(donePath, 'utf8') === mark) return
  let base = mustResume || !hasBase ? undefined : newestBase(clusterId, dueMs)
  const hasJustMissed = isRecent(missedPath, retryMs)
  if (mustResume || (base === undefined && !hasJustMissed)) {
    if (isAnotherRunning()) return console.log('another backup is running')
    if (mustResume) checkMayResume()
    createBase(mustResume)
    // The location may list an earlier backup of the day that the log cannot use, as after an overflow of the registry's journal.
    base = !hasBase && logTask()?.baseTs === null ? undefined : newestBase(clusterId, dueMs)
    if (base === undefined) writeFileSync(missedPath, '')
  }
  if (base === undefined) throw new Error('the last backup is not a base of the log: see `karst backup status`')
  if (ownTurn() === undefined) return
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
