// @ts-check
// Usage: npm run platforms -- bun deno@VERSION [--dir FOLDER]
// Packs `karst-client` from the working tree, and runs it on each runtime against a playground that requires TLS. The runtimes come from
// their makers' npm packages.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { manifest, packageRoot, programPath } from '../install/package-root.mjs'
import { withPlayground } from './playground.mjs'

/** @type {Record<string, { packageName: string, program: string, args: string[] }>} */
const runtimes = {
  bun: { packageName: `@oven/bun-linux-${process.arch === 'arm64' ? 'aarch64' : 'x64'}`, program: 'bin/bun', args: ['--no-install'] },
  deno: {
    packageName: `@deno/linux-${process.arch}-glibc`, program: 'deno',
    args: ['run', '--allow-net', '--allow-read', '--allow-env', '--allow-sys'],
  },
}
const commandMsMax = 600_000
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(npm_|KARST_)/i.test(name))),
  DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1',
}

/** @param {string} word */
export const isRuntime = word => Object.hasOwn(runtimes, word.replace(/@.*/, ''))

/** @param {string} cwd @param {string} command @param {...string} args @returns {string[]} the lines of its output */
const linesOf = (cwd, command, ...args) =>
  execFileSync(command, args, { cwd, env, encoding: 'utf8', timeout: commandMsMax, stdio: ['ignore', 'pipe', 'inherit'] }).trim().split('\n')

/** @param {string} word  such as `bun` or `deno@2` @param {string} dir  for the packages and the cluster */
export async function checkRuntime(word, dir) {
  const [name = '', version = 'latest'] = word.split('@')
  const { packageName, program, args } = runtimes[name] ?? assert.fail(name)
  mkdirSync(dir, { recursive: true })
  const project = mkdtempSync(join(dir, `${name}-`))
  try {
    linesOf(packageRoot, 'npm', 'run', '--silent', 'pack:client', '--', project)
    writeFileSync(join(project, 'package.json'), '{ "type": "module", "private": true }')
    linesOf(project, 'npm', 'install', '--silent', '--ignore-scripts', `./karst-client-${manifest.version}.tgz`, `${packageName}@${version}`)
    // Deno does not resolve a dependency on a tarball, but uses an installed package of that version.
    writeFileSync(join(project, 'package.json'), JSON.stringify({ type: 'module', dependencies: { 'karst-client': manifest.version } }))
    for (const file of ['client-calls.mts', 'tls-refusals.mjs']) copyFileSync(join(packageRoot, 'scripts/package/consumer', file), join(project, file))
    const [runtime, data] = [join(project, 'node_modules', packageName, program), join(project, 'data')]
    const playground = [process.execPath, programPath, 'playground', '--stores', '1', '--tls', '--data-dir', data]
    await withPlayground(playground, { env }, ({ endpoints }) => {
      const run = (/** @type {string} */ file) => linesOf(project, runtime, ...args, file, endpoints.join(','), join(data, 'tls'))
      assert.deepEqual(run('client-calls.mts'), ['ok values', 'ok locks', 'ok watches', 'ok tables'])
      assert.deepEqual(run('tls-refusals.mjs'), ['ok refusals'])
      return Promise.resolve()
    })
    const [found] = /\d+\.\d+\.\d+/.exec(linesOf(project, runtime, '--version').join()) ?? []
    console.log(`| ${name} ${found} | ${manifest.version} | karst-client with TLS: values, locks, watches, tables and refusals |`)
  } finally {
    rmSync(project, { recursive: true, force: true })
  }
}
