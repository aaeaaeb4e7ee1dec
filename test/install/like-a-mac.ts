/** For `node --import`: the process calls itself macOS, and finds nothing under /proc and /sys. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

Object.defineProperty(process, 'platform', { value: 'darwin' })
for (const functions of [fs, fs.promises] as unknown as Record<string, unknown>[]) {
  for (const name of Object.keys(functions).filter(one => /^(readFile|readdir|l?stat|open|exists)(Sync)?$/.test(one))) {
    const original = functions[name] as (...args: unknown[]) => unknown
    functions[name] = (path: unknown, ...rest: unknown[]) =>
      original(typeof path === 'string' ? path.replace(/^\/(proc|sys)\b/, '/no-such-folder') : path, ...rest)
  }
}
syncBuiltinESMExports()
