// @ts-check
// Bundles the `karst` command into dist/src/cli/bundle. A node needs about 400 modules, and loading them as separate files costs a third
// of its start. Dynamic imports stay separate chunks, so a command still loads only what it uses.
import { build } from 'esbuild'
import { readFileSync, rmSync } from 'node:fs'
import { join, relative } from 'node:path'
import { entryPoints, packageRoot } from './package-root.mjs'

const outdir = join(packageRoot, 'dist/src/cli/bundle')

/**
 * Worker threads are started from paths relative to a module, so `import.meta.url` keeps naming the module's own file in dist/src.
 * @type {import('esbuild').Plugin}
 */
const ownUrls = {
  name: 'own-urls',
  setup(bundler) {
    bundler.onLoad({ filter: /\.ts$/ }, ({ path }) => {
      const built = join(packageRoot, 'dist', relative(packageRoot, path).replace(/\.ts$/, '.js'))
      const url = `new URL('${relative(outdir, built)}', import.meta.url).href`
      return { contents: readFileSync(path, 'utf8').replaceAll('import.meta.url', url), loader: 'ts' }
    })
  },
}

export async function bundleCli() {
  rmSync(outdir, { recursive: true, force: true })
  await build({
    absWorkingDir: packageRoot, entryPoints: [`${entryPoints.cli}.ts`], outdir, bundle: true, splitting: true, packages: 'external',
    external: ['#*'], format: 'esm', platform: 'node', target: 'node20', sourcemap: 'linked', sourcesContent: false, plugins: [ownUrls],
    logLevel: 'warning',
  })
}
