// @ts-check
// A clone can have two addons: build/Release has the one for the system's RocksDB, and build/pinned the one for the pinned runtime
// (pinned-runtime.mjs). The pinned RocksDB needs a newer C++ library than another Node would already have loaded, so that addon loads
// only in the runtime's own Node, to which build/pinned/node links. The executable of a process therefore chooses its addon.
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
 * Runs a script on another Node, in place of this process.
 * @param {string} node
 * @param {readonly string[]} args  the script and its arguments
 */
export function continueOn(node, args) {
  if (process.execve === undefined) {
    process.stderr.write(`karst: this is Node ${process.versions.node}, and karst needs Node 26. Run it with ${node}\n`)
    process.exit(1)
  }
  process.execve(node, [node, ...process.execArgv, ...args], process.env)
}
