// @ts-check
// Bundles the `karst` command into dist/src/cli/bundle. A node needs about 400 modules, and loading them as separate files costs most of
// its start. The bundle is one script, not an ES module, so that all its functions can be compiled ahead of time (bundle-loader.mjs).
// A dynamically imported module still runs only when a command needs it.
import { build } from 'esbuild'
import { spawnSync } from 'node:child_process'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { checkoutCache } from './bundle-loader.mjs'
import { hashOf } from './files.mjs'
import { packageRoot } from './package-root.mjs'

const folder = 'dist/src/cli/bundle'
const outdir = join(packageRoot, folder)
/** A script cannot require the first three, which are ES modules. Loading valibot would slow the start. */
const bundledPackages = ['p-map', 'quick-lru', 'toml-eslint-parser', 'valibot']

/**
 * Replaces what only an ES module has with the parameters that the loader passes. Worker threads are started from paths relative to a
 * module, so `import.meta.url` keeps naming the module's own file in dist/src.
 * @type {import('esbuild').Plugin}
 */
const asScript = {
  name: 'as-script',
  setup(bundler) {
    bundler.onResolve({ filter: /^[^.]/ }, ({ path, importer, kind }) =>
      kind === 'entry-point' || !importer.endsWith('.ts') || bundledPackages.includes(path) ? undefined : { path, external: true })
    bundler.onLoad({ filter: /\.ts$/ }, ({ path }) => {
      const built = join(packageRoot, 'dist', relative(packageRoot, path).replace(/\.ts$/, '.js'))
      const contents = readFileSync(path, 'utf8').replaceAll('import.meta.url', `new URL('${relative(outdir, built)}', bundleUrl).href`)
        .replace(/(?<!typeof )\bimport\((?!'\.)/g, 'importModule(')
      return { contents, loader: 'ts' }
    })
  },
}

/**
 * esbuild leaves other characters in comments and regular expressions. A single one makes every start decode the whole script, and
 * keep two bytes for each character.
 * @param {string} path
 */
function escapeToAscii(path) {
  const escape = (/** @type {string} */ character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  writeFileSync(path, readFileSync(path, 'utf8').replace(/[\x80-\uffff]/g, escape))
}

export async function bundleCli() {
  for (const path of [outdir, checkoutCache]) rmSync(path, { recursive: true, force: true })
  await build({
    absWorkingDir: packageRoot, entryPoints: ['./src/cli/program.ts'], outdir, bundle: true, format: 'cjs', platform: 'node',
    target: 'node26', sourcemap: 'linked', sourcesContent: false, plugins: [asScript], logLevel: 'warning',
    banner: { js: `(function (module, require, bundleUrl, importModule) { 'use strict';` }, footer: { js: '})' },
  })
  escapeToAscii(join(outdir, 'program.js'))
  writeFileSync(join(outdir, 'main.js'), `import { loadBundle } from '#scripts/install/bundle-loader.mjs'\n\n`
    + `process.exitCode = await loadBundle(specifier => import(specifier)).main(process.argv.slice(2))\n`)
  writeFileSync(join(outdir, 'id'), hashOf([`${folder}/program.js`]).substring(0, 16))
  // V8 accepts a cache only from a process with the same flags, and this one may have others. Without a cache, commands only start slower.
  spawnSync(process.execPath, ['--input-type=module', '-e', `import { checkoutCache, writeCodeCache } from '#scripts/install/bundle-loader.mjs'
    writeCodeCache(checkoutCache)`], { cwd: packageRoot, stdio: 'ignore', env: { ...process.env, NODE_OPTIONS: '' } })
}
