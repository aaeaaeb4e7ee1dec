// @ts-check
// Usage: npm run pack:client [-- FOLDER]
// Builds karst-client-VERSION.tgz: the client API as one JavaScript file with its declarations, and no server or native code.
// Its files and dependencies are whatever the client's entry module imports.
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import ts from 'typescript'
import { declarationsFolder } from '../install/declarations.mjs'
import { entryPoints, manifest, packageRoot } from '../install/package-root.mjs'
import { run, runScript } from '../install/steps.mjs'
import { bundleClient } from './client-bundle.mjs'

/** @param {string} folder  receives the declaration files that the entry's own declaration file leads to */
function copyDeclarations(folder) {
  const paths = new Set([join(declarationsFolder, `${entryPoints.client}.d.ts`)])
  for (const path of paths) {
    cpSync(path, join(folder, relative(declarationsFolder, path)))
    for (const { fileName } of ts.preProcessFile(ts.sys.readFile(path) ?? '').importedFiles) {
      if (fileName.startsWith('.')) paths.add(join(dirname(path), fileName.replace(/\.js$/, '.d.ts')))
    }
  }
}

await runScript(async () => {
  const destination = resolve(process.env['INIT_CWD'] ?? '.', process.argv[2] ?? '.')
  const folder = mkdtempSync(join(tmpdir(), 'karst-client-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true }) })
  const { code, dependencies } = await bundleClient()
  const { version, license, engines } = manifest
  writeFileSync(join(folder, 'index.js'), code)
  writeFileSync(join(folder, 'package.json'), JSON.stringify({
    name: 'karst-client', version, description: 'The client of the karst key-value database, without the server or native code.',
    license, type: 'module', private: true, engines, dependencies,
    exports: { '.': { types: `./types/${entryPoints.client}.d.ts`, default: './index.js' }, './package.json': './package.json' },
  }, undefined, 2))
  cpSync(join(packageRoot, 'LICENSE'), join(folder, 'LICENSE'))
  copyDeclarations(join(folder, 'types'))
  mkdirSync(destination, { recursive: true })
  await run('packing the client', 'npm', ['pack', '--pack-destination', destination], folder)
  console.log(join(destination, `karst-client-${version}.tgz`))
})
