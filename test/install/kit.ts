/** An installed package as npm leaves it when install scripts are blocked, laid out without running npm. */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { packageRoot } from '#package'

interface Owner {
  teardown(run: () => unknown): unknown
}

export interface Result {
  readonly status: number | null
  readonly stdout: string
  readonly stderr: string
}

export function temporaryFolder(t: Owner): string {
  const folder = mkdtempSync(join(tmpdir(), 'karst-install-'))
  t.teardown(() => {
    rmSync(folder, { recursive: true, force: true })
  })
  return folder
}

export function writeFiles(folder: string, files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text, { mode: 0o755 })
  }
}

/** The set-up code and the addon's sources, with nothing built and with node-gyp replaced by a script that writes a marker file. */
export function installedPackage(t: Owner): string {
  const folder = join(temporaryFolder(t), 'a project/node_modules/karst')
  for (const path of ['package.json', 'binding.gyp', 'native', 'bin', 'scripts/install']) {
    cpSync(join(packageRoot, path), join(folder, path), { recursive: true })
  }
  writeFiles(join(folder, '..'), {
    'node-addon-api/package.json': '{}',
    'node-gyp/bin/node-gyp.js': `const fs = require('node:fs')
      if (process.argv[2] === 'build') {
        if (process.env.COMPILER_ERROR) { console.error(process.env.COMPILER_ERROR); process.exit(1) }
        fs.appendFileSync(${JSON.stringify(join(folder, '../builds'))}, 'x')
        fs.mkdirSync('build/Release'); fs.writeFileSync('build/Release/karst.node', 'compiled')
      }`,
  })
  return folder
}

/** The files of a folder for CPATH, which make the set-up find the addon's libraries. */
export function libraryHeaders(rocksdbVersion: string): Record<string, string> {
  const [major, minor, patch] = rocksdbVersion.split('.')
  return {
    'rocksdb/version.h': `#define ROCKSDB_MAJOR ${major}\n#define ROCKSDB_MINOR ${minor}\n#define ROCKSDB_PATCH ${patch}\n`,
    'nghttp2/nghttp2.h': '',
    'zstd.h': '',
    'openssl/evp.h': '',
  }
}

/** A folder for PATH in which the named commands exist. */
export function commandFolder(t: Owner, ...names: readonly string[]): string {
  const folder = temporaryFolder(t)
  for (const name of names) symlinkSync('/bin/false', join(folder, name))
  return folder
}

export function runNode(args: readonly string[], env: NodeJS.ProcessEnv, cwd = packageRoot): Result {
  return spawnSync(process.execPath, args, { cwd, env, encoding: 'utf8' })
}
