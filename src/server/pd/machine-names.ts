import { createHash } from 'node:crypto'
import { realpathSync, statSync } from 'node:fs'
import { hostname, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { homePrefix } from '../../logbackup/pd/homes.js'
import { bootId, readFileIfThere } from '../../runtime/files/files.js'
import { hostOf } from '../../runtime/network/advertise.js'

const namesMax = 64

/** What identifies this machine, whichever address a store on it advertises: its boot id, host name and interface addresses. */
export function machineNames(): readonly string[] {
  return [bootId() ?? '', hostname(), ...interfaceAddresses()].filter(Boolean).slice(0, namesMax)
}

/**
 * A digest of where a member's folder lies, which stays the same across restarts and reboots. A copy of the files has another inode, and a
 * snapshot of the disk has another path, machine or advertised host. Device numbers, ports and a container's host name change too often.
 * @param addresses  the advertised ones
 */
export function homeOf(folder: string, addresses: readonly string[]): string {
  const log = realpathSync(join(folder, 'raft'))
  const place = [
    log,
    String(statSync(log, { bigint: true }).ino),
    machineId(),
    ...new Set(addresses.map(hostOf).sort()),
  ]
  return homePrefix + createHash('sha256').update(JSON.stringify(place)).digest('hex').slice(0, 16)
}

function machineId(): string {
  try {
    return readFileIfThere('/etc/machine-id')?.trim() ?? ''
  } catch (error) {
    ignore(error, 'a sandbox may hide the file')
    return ''
  }
}

function interfaceAddresses(): readonly string[] {
  try {
    return Object.values(networkInterfaces()).flatMap(all =>
      (all ?? []).flatMap(one => (one.internal ? [] : one.address)),
    )
  } catch (error) {
    ignore(error, 'a sandbox may deny the netlink socket; the boot id still identifies the machine')
    return []
  }
}
