// @ts-check
// A clone can have two addons: build/Release has the one for the system's RocksDB, and build/pinned the one for the pinned runtime
// (pinned-runtime.mjs). The pinned RocksDB needs a newer C++ library than another Node would already have loaded, so that addon loads
// only in the runtime's own Node, to which build/pinned/node links. The executable of a process therefore chooses its addon.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from './package-root.mjs'

export const systemAddon = join(packageRoot, 'build/Release/karst.node')
export const pinnedAddon = join(packageRoot, 'build/pinned/karst.node')
export const pinnedNodeLink = join(packageRoot, 'build/pinned/node')

/** The pinned Node's executable, if this clone has an addon for it. */
export const pinnedNode = () => (existsSync(pinnedNodeLink) ? realpathSync(pinnedNodeLink) : undefined)

/** Whether this clone can run servers only on the pinned runtime. */
export const isPinnedOnly = () => !existsSync(systemAddon) && pinnedNode() !== undefined

/** The Node of the archive or the Debian package, if this is one and it holds the pinned RocksDB. */
function packagedNode() {
  const libraries = join(packageRoot, 'node/lib')
  const hasRocksdb = existsSync(libraries) && readdirSync(libraries).some(name => name.startsWith('librocksdb.'))
  return hasRocksdb ? realpathSync(join(packageRoot, 'node/node')) : undefined
}

/** The Node that this process would have to be, in order to load an addon. @returns undefined if it need not be another */
export function requiredNode() {
  if (process.env['KARST_ADDON']) return undefined
  const node = isPinnedOnly() ? pinnedNode() : packagedNode()
  return node === process.execPath ? undefined : node
}

/**
 * Runs a script on another Node, in place of this process. Before Node 22.15, which cannot replace a process, it runs as a child.
 * @param {string} node
 * @param {readonly string[]} args  the script and its arguments
 * @returns {Promise<never>}
 */
export async function continueOn(node, args) {
  const words = [...process.execArgv, ...args]
  const { execve } = /** @type {{ execve?: (file: string, args: string[], env: NodeJS.ProcessEnv) => never }} */ (process)
  execve?.(node, [node, ...words], process.env)
  const child = spawn(node, words, { stdio: 'inherit' })
  for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGURG'])) {
    // A terminal sends Ctrl-C to the child too, and a node takes a second one as a request to exit at once.
    process.on(signal, () => { if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal) })
  }
  const [code, signal] = await once(child, 'exit')
  if (signal !== null) process.removeAllListeners(signal).kill(process.pid, signal)
  process.exit(code ?? 1)
}
