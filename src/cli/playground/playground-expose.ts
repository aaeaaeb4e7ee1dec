/**
 * `--expose`: lets the host of a container use a playground inside it.
 *
 * Docker forwards a published port to the container's own address, where no node listens. Relays pass those connections on to the same
 * port on loopback. The nodes keep advertising 127.0.0.1, which is also right for a host that publishes each port under its own number.
 * They see every relayed client as local, so the dashboard needs no token, and anyone who reaches the relays is an admin.
 */
import { isIPv4, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { isPlaintextAllowed } from '../../config/plaintext.js'
import { isLoopback, portOf } from '../../runtime/network/advertise.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import { RelayPorts } from '../../verify/relay-ports.js'
import type { PlaygroundOptions } from './playground-output.js'

/** @returns the addresses on which to relay; none without the flag @throws CommandError */
export function exposedHosts({ expose: given, tls, tidb, allowPlaintext }: PlaygroundOptions): readonly string[] {
  if (given === undefined) return []
  const hosts = hostsOf(given)
  if ((tls && !tidb) || allowPlaintext || isPlaintextAllowed() || hosts.every(host => isLoopback(`${host}:0`)))
    return hosts
  const [gap, remedy] = tls ? ["TiDB's root needs no password", 'Leave out --tidb'] : ['TLS is off', 'Add --tls']
  throw usageError(
    `${gap}, so anyone who can reach ${hosts.join(', ')} could read and change all data. ` +
      `${remedy}, or add --allow-plaintext on a network that you trust`,
  )
}

/** @param given  the flag's value: an address, or true for all of this machine's */
function hostsOf(given: string | true): readonly string[] {
  if (given !== true && given !== '0.0.0.0') {
    if (!isIPv4(given)) throw usageError(`--expose takes an IPv4 address of this machine, and "${given}" is none`)
    return [given]
  }
  const hosts = Object.values(networkInterfaces())
    .flatMap(addresses => addresses ?? [])
    .filter(({ family, internal }) => family === 'IPv4' && !internal)
    .map(({ address }) => address)
  if (hosts.length === 0) throw usageError('--expose needs a network, and this machine has only loopback')
  return [...new Set(hosts)]
}

/**
 * Relays each host's ports to loopback, until `signal` aborts.
 * @param targets  addresses on loopback; '' is skipped
 * @throws CommandError
 */
export async function expose(hosts: readonly string[], targets: readonly string[], signal: AbortSignal): Promise<void> {
  const relays = new RelayPorts(true)
  for (const target of new Set(targets.filter(address => address !== ''))) {
    for (const address of hosts.map(host => `${host}:${portOf(target)}`)) {
      try {
        await relays.listen(address, caller => {
          splice(caller, relays.dial(target))
        })
      } catch (error) {
        relays.close()
        const reason = (error as NodeJS.ErrnoException).code
        throw new CommandError('NodeFailed', `--expose cannot listen on ${address} (${reason}); name another address`)
      }
    }
  }
  if (signal.aborted) relays.close()
  signal.addEventListener('abort', () => {
    relays.close()
  })
}

function splice(caller: Socket, target: Socket): void {
  caller.on('error', () => target.destroy()).pipe(target)
  target.on('error', () => caller.destroy()).pipe(caller)
}
