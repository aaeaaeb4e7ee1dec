/** A clone for the tests of the set-up script, with stand-ins for node-gyp and micromamba. */
import { spawnSync } from 'node:child_process'
import { chmodSync, cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { packageRoot } from '#package'
import { libraryHeaders, writeFiles } from './kit.js'

/** Somebody who may write nowhere, and who may not look into a folder of the suite, which is root's alone: hence /tmp. */
const nobody = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {}
export const buildTools = ['g++', 'make', 'python3']

/** It records its arguments, and installs a Node that prints its own. */
const micromamba = `#!${process.execPath}
  const fs = require('node:fs'), args = process.argv.slice(2), prefix = args[args.indexOf('--prefix') + 1]
  fs.appendFileSync('installed', args.join(' ') + '\\n')
  fs.mkdirSync(prefix + '/bin', { recursive: true })
  fs.writeFileSync(prefix + '/bin/node', '#!/bin/sh\\necho pinned node "$@"; exit 7', { mode: 0o755 })`

/** Its addon is the list of variables that the build was given. */
const nodeGyp = `const fs = require('node:fs')
  fs.mkdirSync('build/Release', { recursive: true })
  if (process.argv[2] === 'configure') fs.writeFileSync('build/Release/karst.node', process.argv.join(' '))`

/** What the script reads of a clone, on a machine whose headers and commands the test chooses. Any user can write to it. */
export class Checkout {
  readonly folder = mkdtempSync('/tmp/karst-checkout-')
  #user = {}
  readonly env: NodeJS.ProcessEnv = { PATH: join(this.folder, 'path'), CPATH: join(this.folder, 'include') }

  constructor(t: Test, commands: readonly string[] = buildTools) {
    t.teardown(() => {
      chmodSync(this.folder, 0o755)
      rmSync(this.folder, { recursive: true, force: true })
    })
    const sources = ['bin', 'scripts', 'packaging/runtime.txt', 'package.json', 'package-lock.json', 'binding.gyp']
    for (const path of sources) cpSync(join(packageRoot, path), join(this.folder, path), { recursive: true })
    writeFiles(this.folder, {
      'native/addon.cc': '',
      'path/.keep': '',
      'node_modules/node-addon-api/package.json': '{}',
      'node_modules/node-gyp/package.json': '{}',
      'node_modules/node-gyp/bin/node-gyp.js': nodeGyp,
    })
    for (const name of commands) {
      if (name === 'micromamba') writeFiles(this.folder, { 'path/micromamba': micromamba, 'path/package.json': '{}' })
      else symlinkSync('/bin/false', join(this.folder, 'path', name))
    }
    this.installRocksdb('7.8.3')
    for (const path of ['', 'node_modules']) chmodSync(join(this.folder, path), 0o777)
  }

  installRocksdb(version: string): this {
    writeFiles(join(this.folder, 'include'), libraryHeaders(version))
    return this
  }

  /** Records steps as done. */
  stamp(...names: readonly string[]): this {
    const script = `import('./scripts/install/stamps.mjs').then(({ stamps }) => { ${names.map(name => `stamps.${name}.write()`).join()} })`
    this.node('-e', script)
    return this
  }

  /** From now on, commands run without root. */
  dropRoot(): this {
    this.#user = nobody
    return this
  }

  makeReadOnly(): this {
    chmodSync(this.folder, 0o555)
    return this
  }

  node(...args: readonly string[]): { code: number | null; says: string } {
    const run = spawnSync(process.execPath, args, { cwd: this.folder, encoding: 'utf8', env: this.env, ...this.#user })
    return { code: run.status, says: run.stderr + run.stdout }
  }

  bootstrap(...flags: readonly string[]): { code: number | null; says: string } {
    return this.node('scripts/bootstrap.mjs', ...flags)
  }

  /** @returns undefined if there is no such file */
  read(path: string): string | undefined {
    return existsSync(join(this.folder, path)) ? readFileSync(join(this.folder, path), 'utf8') : undefined
  }
}

export const allButAddon = ['allPackages', 'typescript']
export const nothing = { code: 0, says: '' }
