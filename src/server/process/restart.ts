/** Gives Node the flags that it reads only from its command line. */
import { statSync } from 'node:fs'
import { isMainThread } from 'node:worker_threads'
import type { ConfigValues } from '../../config/load.js'
import { defaultMemoryOptions } from '../../config/tuning-fields.js'
import { addon } from '../../engine/native.js'
import { usableMemoryBytes } from '../../runtime/process/memory-limit.js'
import { missingNodeFlags } from './nodejs-flags.js'

/** A pipe can be read only once, and the new program inherits only the standard streams. */
const canBeReadAgain = (values: ConfigValues): boolean =>
  values.files.every(path => statSync(path, { throwIfNoEntry: false })?.isFile() === true) &&
  !/\/(dev|proc\/[^/]+)\/fd\/\d/.test(JSON.stringify([values.files, values.all()]))

/**
 * Starts this command again if Node lacks a flag, and then does not return. The new program replaces this one, so systemd, container
 * runtimes and shells see one process with one id. Call it before the server has opened or printed anything.
 * @param isInPlayground  the playground sends nothing before the server is ready, and uses Node's default serialization
 * @returns why the server has to run without a flag; undefined if it lacks none
 */
export function restartWithNodeFlags(
  values: ConfigValues,
  semiSpaceBytes: number,
  isInPlayground: boolean,
): string | undefined {
  const flags = missingNodeFlags(semiSpaceBytes)
  if (flags.length === 0 || !isMainThread) return undefined
  if (!canBeReadAgain(values)) return 'the configuration names a pipe or a file descriptor'
  // Node has already consumed the channel's settings, and perhaps its first messages.
  if (process.channel !== undefined && !isInPlayground) return 'the parent process has an IPC channel to the server'
  if ([...process.execArgv, process.env['NODE_OPTIONS']].join(' ').includes('--inspect'))
    return 'a restart would disconnect the debugger'
  const words = [process.execPath, ...flags, ...process.execArgv, ...process.argv.slice(1)]
  // Node removes the variable that names the channel to the parent process.
  const channel = (process.channel as { readonly fd?: number } | undefined)?.fd
  if (channel !== undefined) process.env['NODE_CHANNEL_FD'] = String(channel)
  try {
    return addon.replaceProcess(words.map(word => `${word}\0`).join(''), channel ?? -1)
  } catch (error) {
    delete process.env['NODE_CHANNEL_FD']
    return `the server cannot start Node again (${(error as Error).message})`
  }
}

/** With less memory, V8 chooses a small young generation by itself. */
const pdMemoryBytesMin = 4 * 2 ** 30

/** Node would let PD's young generation grow much larger. PD has no setting for it, so running without the flag needs no warning. */
export function restartPdWithNodeFlags(values: ConfigValues, isInPlayground: boolean): void {
  if (usableMemoryBytes() >= pdMemoryBytesMin)
    restartWithNodeFlags(values, defaultMemoryOptions.semiSpaceBytes, isInPlayground)
}
