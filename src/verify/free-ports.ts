import { loopbackPorts } from '../server/network/loopback-ports.js'

/** Any ports of loopback, all different, that a process finds free again when it is killed and restarted. */
export const freePorts = (count: number): Promise<number[]> => loopbackPorts(new Array<number>(count).fill(0))
