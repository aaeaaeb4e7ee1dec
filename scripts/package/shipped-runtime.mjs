// @ts-check
// Chooses the Node and the addon that a package ships, and builds what is missing.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'
import { pinnedAddon, pinnedNodeLink, systemAddon } from '../install/pinned-node.mjs'
import { canHaveRuntime } from '../install/pinned-runtime.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { nodeAt, shippedMajor } from './node-runtime.mjs'

/** @typedef {import('./node-runtime.mjs').Runtime & { addon: string, isPinned: boolean }} Shipped */

/** @param {...string} flags */
function buildAddon(...flags) {
  const { status } = spawnSync(process.execPath, [join(packageRoot, 'scripts/bootstrap.mjs'), '--addon', ...flags], { stdio: 'inherit' })
  if (status !== 0) throw new SetupError('the storage addon was not built')
}

/** @returns {Shipped} @throws SetupError */
export function pinnedRuntime() {
  buildAddon('--pinned')
  return { ...nodeAt(pinnedNodeLink), addon: pinnedAddon, isPinned: true }
}

/**
 * The pinned runtime. With KARST_NODE, or where that runtime cannot be installed, another Node and the system's RocksDB.
 * @returns {Shipped}
 * @throws SetupError
 */
export function shippedRuntime() {
  const given = process.env['KARST_NODE']
  if (!given && canHaveRuntime()) return pinnedRuntime()
  const node = nodeAt(given || process.execPath)
  if (parseInt(node.version) !== shippedMajor) {
    throw new SetupError(`the package ships Node ${shippedMajor}, and ${node.path} is ${node.version}. Set KARST_NODE to the executable of `
      + `Node ${shippedMajor}, or leave it unset and install micromamba or conda`)
  }
  buildAddon()
  if (!existsSync(systemAddon)) throw new SetupError("KARST_NODE needs the system's RocksDB, and this clone runs on the pinned one. Unset KARST_NODE")
  return { ...node, addon: systemAddon, isPinned: false }
}
