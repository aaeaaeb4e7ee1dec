import { loopbackPorts } from '../runtime/network/loopback-ports.js'

/** Distinct loopback ports that are still free when a killed process restarts. */
export const freePorts = (count: number): Promise<number[]> => loopbackPorts(new Array<number>(count).fill(0))
