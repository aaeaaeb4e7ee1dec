/** Keeps two operators, each with a copy of the cluster's folder, from stopping hosts at the same time. */
import { ignore } from '../../common/assert.js'
import { CommandError } from '../output.js'
import { spawnAsRoot } from './ssh.js'
import type { Host, Topology } from './topology.js'

const heartbeatMs = 10_000
/** A host releases its lock after this much silence, as when the operator's machine has lost its network. */
const silenceSeconds = 60
/** Longer than ssh's own limit for connecting. */
const acquireMsMax = 20_000
const exitCodeIfTaken = 75

/** Holds the lock while lines arrive. The short wait covers a command that has just been killed. */
const lockCommand =
  `exec 8>/run/karst-cluster-operator.lock; flock --wait 2 --conflict-exit-code ${exitCodeIfTaken} 8 || exit; ` +
  `echo locked; while timeout ${silenceSeconds} head -n 1 | grep -q .; do :; done`

interface HostLock {
  readonly isTaken: boolean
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
  return new Promise(resolve => {
    const timer = setTimeout(() => settle(false), acquireMsMax)
    const settle = (isTaken: boolean): void => {
      clearTimeout(timer)
      resolve({ isTaken, release })
    }
    // A login script may print too.
    let output = ''
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      output = (output + chunk).slice(-100)
      if (/^locked$/m.test(output)) settle(false)
    })
    child.stderr.resume()
    child.stdin.on('error', error => ignore(error, 'the host is unreachable, which the command reports if it matters'))
    child.on('error', () => settle(false)).on('exit', code => settle(code === exitCodeIfTaken))
  })
}

/**
 * Runs `work` while it holds a lock on every PD host that it can reach. A command stops a service only while most PD members
 * respond, so two such commands meet on one of these hosts.
 * @throws CommandError if another command holds one of the locks
 */
export async function withHostLocks<T>({ ssh, hosts }: Topology, folder: string, work: () => Promise<T>): Promise<T> {
  const members = hosts.filter(host => host.services.includes('pd'))
  const locks = await Promise.all(members.map(host => acquire(ssh, folder, host)))
  try {
    const taken = members.filter((_, at) => locks[at]!.isTaken).map(host => host.address)
    if (taken.length === 0) return await work()
    throw new CommandError(
      'Busy',
      `nothing was changed: another karst cluster command is changing ${taken.join(', ')}. Wait until it has ended, ` +
        `and then use its copy of the folder. If it has lost its connection, the locks end after ${silenceSeconds} s`,
    )
  } finally {
    for (const lock of locks) lock.release()
  }
}
