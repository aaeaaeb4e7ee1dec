// @ts-check
// Usage: npm run pack:client [-- FOLDER]
// Builds karst-client-VERSION.tgz: the client API as one JavaScript file with its declarations, and no server or native code.
// Its contents are whatever the client's entry module imports.
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, runScript } from '../install/steps.mjs'
import { bundleClient } from './client-bundle.mjs'

/** @param {string} folder  receives the client's declaration file and those that it imports */
function copyDeclarations(folder) {
  const names = new Set(['client'])
  for (const name of names) {
    const path = join(packageRoot, `entry/generated/${name}.d.ts`)
    cpSync(path, join(folder, `${name}.d.ts`))
    for (const [, imported = ''] of readFileSync(path, 'utf8').matchAll(/'\.\/([^']+)\.js'/g)) names.add(imported)
  }
}

/** @param {string} folder  of a bundled package */
function licenseOf(folder) {
  const path = join(packageRoot, folder)
  const { name, version } = JSON.parse(readFileSync(join(path, 'package.json'), 'utf8'))
  const files = readdirSync(path).filter(file => /^(licen[cs]e|notice)/i.test(file))
  if (files.length === 0) throw new SetupError(`${name} has no license file to ship with the bundle`)
  return [`===== ${name} ${version} =====`, ...files.map(file => readFileSync(join(path, file), 'utf8'))].join('\n\n')
}

await runScript(async () => {
  const destination = resolve(process.env['INIT_CWD'] ?? '.', process.argv[2] ?? '.')
  const folder = mkdtempSync(join(tmpdir(), 'karst-client-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true }) })
  const { code, packageFolders } = await bundleClient()
  const { version, license, engines } = manifest
  writeFileSync(join(folder, 'index.js'), code)
  writeFileSync(join(folder, 'package.json'), JSON.stringify({
    name: 'karst-client', version, description: 'The client of the karst key-value database, without the server or native code.',
    license, type: 'module', private: true, engines,
    exports: { '.': { types: './types/client.d.ts', default: './index.js' }, './package.json': './package.json' },
  }, undefined, 2))
  cpSync(join(packageRoot, 'LICENSE'), join(folder, 'LICENSE'))
  writeFileSync(join(folder, 'THIRD-PARTY-LICENSES'), packageFolders.map(licenseOf).join('\n\n'))
  copyDeclarations(join(folder, 'types'))
  mkdirSync(destination, { recursive: true })
  await run('packing the client', 'npm', ['pack', '--pack-destination', destination], folder)
  console.log(join(destination, `karst-client-${version}.tgz`))
})
