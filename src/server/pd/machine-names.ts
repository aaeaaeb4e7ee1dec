import { hostname, networkInterfaces } from 'node:os'
import { ignore } from '../../common/assert.js'
import { bootId } from '../../runtime/files/files.js'

const namesMax = 64

/** What identifies this machine, whichever address a store on it advertises: its boot id, host name and interface addresses. */
export function machineNames(): readonly string[] {
  return [bootId() ?? '', hostname(), ...interfaceAddresses()].filter(Boolean).slice(0, namesMax)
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
