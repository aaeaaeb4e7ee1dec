/** Keeps two operators, each with a copy of the cluster's folder, from stopping hosts at the same time. */
import { ignore } from '../common/assert.js'
import { CommandError } from '../runtime/process/command-error.js'
import { spawnAsRoot } from './ssh.js'
import type { Host, Topology } from './topology.js'

const heartbeatMs = 10_000
/** A host releases its lock after this much silence, as when the operator's machine has lost its network. */
const silenceSeconds = 60
/** Longer than ssh's own limit for connecting. */
const acquireMsMax = 20_000
const exitCodeIfTaken = 75
const confirmation = 'locked\n'

/** Holds the lock while lines arrive, and confirms each. The short wait covers a command that has just been killed. */
const lockCommand =
  `exec 8>/run/karst-cluster-operator.lock; flock --wait 2 --conflict-exit-code ${exitCodeIfTaken} 8 || exit; ` +
  `echo locked; while timeout ${silenceSeconds} head -n 1 | grep -q .; do echo locked; done`

interface HostLock {
  /** Another command has it. */
  readonly isTaken: boolean
  readonly isHeld: () => boolean
  readonly release: () => void
}

function acquire(settings: Topology['ssh'], folder: string, host: Host): Promise<HostLock> {
  const child = spawnAsRoot(settings, folder, host, lockCommand)
  const heartbeat = setInterval(() => child.stdin.write('.\n'), heartbeatMs)
  const release = (): void => {
    clearInterval(heartbeat)
    child.kill()
    for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy()
  }
  // The wall clock also runs while this machine sleeps.
  let confirmedAtMs = -Infinity
  let output = ''
  const isHeld = (): boolean => Date.now() - confirmedAtMs < silenceSeconds * 1_000 - 2 * heartbeatMs
  return new Promise(resolve => {
    const timer = setTimeout(() => settle(false), acquireMsMax)
    const settle = (isTaken: boolean): void => {
      clearTimeout(timer)
      resolve({ isTaken, isHeld, release })
    }
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      // A login script may print too.
      output = (output + chunk).slice(-confirmation.length)
      if (output !== confirmation) return
      confirmedAtMs = Date.now()
      settle(false)
    })
    child.stderr.resume()
    child.stdin.on('error', error => ignore(error, 'the host is unreachable, which the command reports if it matters'))
    child.on('error', () => settle(false))
    child.on('close', code => {
      confirmedAtMs = -Infinity
      settle(code === exitCodeIfTaken)
    })
  })
}

/**
 * Runs `work` while it holds a lock on every PD host that it can reach. `work` may change a host only while
 * `holdsMost` returns true, which it cannot for two commands at once.
 * @throws CommandError if another command holds one of the locks
 */
export async function withHostLocks<T>(
  { ssh, hosts }: Topology,
  folder: string,
  work: (holdsMost: () => boolean) => Promise<T>,
): Promise<T> {
  const members = hosts.filter(host => host.services.includes('pd'))
  const locks = await Promise.all(members.map(host => acquire(ssh, folder, host)))
  try {
    const taken = members.filter((_, at) => locks[at]!.isTaken).map(host => host.address)
    if (taken.length === 0)
      return await work(() => locks.length === 0 || 2 * locks.filter(lock => lock.isHeld()).length > locks.length)
    throw new CommandError(
      'Busy',
      `nothing was changed: another karst cluster command is changing ${taken.join(', ')}. Wait until it has ended, ` +
        `and then use its copy of the folder. If it has lost its connection, the locks end after ${silenceSeconds} s`,
    )
  } finally {
    for (const lock of locks) lock.release()
  }
}
