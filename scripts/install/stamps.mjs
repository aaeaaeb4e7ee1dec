// @ts-check
// Each step of a clone's set-up keeps a stamp: the hash of what it was made from. Contents count, not times.
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { addonSources, filesBelow, hashOf } from './files.mjs'
import { packageRoot } from './package-root.mjs'
import { installedPackages, runtimePrefix } from './pinned-runtime.mjs'
import { rocksdbHeader, rocksdbLibraries } from './system-packages.mjs'

class Stamp {
  /** @param {string} path  relative to the clone @param {() => string} wanted */
  constructor(path, wanted) {
    this.path = join(packageRoot, path)
    this.wanted = wanted
  }

  isCurrent() {
    return existsSync(this.path) && readFileSync(this.path, 'utf8') === this.wanted()
  }

  /** @param {string} [value]  what was wanted before the step began, since somebody may edit a source while it runs */
  write(value = this.wanted()) {
    mkdirSync(dirname(this.path), { recursive: true })
    writeFileSync(this.path, value)
  }
}

function packagesHash() {
  // Scripts and names may change without another install.
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8'))
  return hashOf(['package-lock.json'], JSON.stringify([dependencies, devDependencies]), process.version)
}

/** Identifies the system's RocksDB: another library of the same name may have other bytes in its structures. */
export function systemRocksdb() {
  const headers = rocksdbHeader()
  const libraries = rocksdbLibraries().map(path => `${path} ${statSync(path).size}`)
  return [headers === undefined ? '' : readFileSync(headers, 'utf8'), ...libraries].join('\n')
}

const typescriptSources = () => ['src', 'test', 'bench'].flatMap(filesBelow).filter(path => /\.(tsx?|css|html|svg)$/.test(path))

export const stamps = {
  allPackages: new Stamp('node_modules/.karst-stamp', packagesHash),
  runtimePackages: new Stamp('node_modules/.karst-stamp', () => `${packagesHash()} runtime`),
  addon: new Stamp('build/.karst-stamp', () => hashOf(addonSources(), process.versions.modules, process.arch, systemRocksdb())),
  /** All but our own sources: when this is as it was, only what changed is compiled again. */
  addonSetting: new Stamp('build/.karst-setting',
    () => hashOf(['binding.gyp'], packageRoot, process.versions.modules, process.arch, systemRocksdb())),
  pinnedAddon: new Stamp('build/pinned/.karst-stamp', () => hashOf(addonSources(), runtimePrefix(), ...installedPackages(runtimePrefix()))),
  typescript: new Stamp('dist/.karst-stamp', () => hashOf([...typescriptSources(), 'scripts/build.mjs', 'scripts/install/bundle-cli.mjs'])),
}
