// @ts-check
// Bundles the client's entry module, and refuses a bundle that reaches the server or the addon.
import { isBuiltin } from 'node:module'
import { build } from 'esbuild'
import { entryPoints, manifest, packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'

/** Pure JavaScript, and small enough together to keep the installed package under 5 MB. */
const allowedDependencies = ['flatbuffers', 'prom-client']

/** @returns {Promise<{ code: string, dependencies: Record<string, string | undefined> }>} */
export async function bundleClient() {
  const { metafile, outputFiles } = await build({
    absWorkingDir: packageRoot, entryPoints: [`${entryPoints.client}.ts`], bundle: true, packages: 'external', external: ['#*'],
    format: 'esm', platform: 'node', target: 'node20', keepNames: true, metafile: true, write: false, logLevel: 'warning',
  })
  /** @type {Record<string, string | undefined>} */
  const dependencies = {}
  for (const [file, { imports }] of Object.entries(metafile.inputs)) {
    // esbuild also lists its own helpers, and relative imports that it found unused, as external.
    for (const { path } of imports.filter(({ path, external }) => external && !isBuiltin(path) && !/^[.<]/.test(path))) {
      if (!allowedDependencies.includes(path)) {
        throw new SetupError(`the client reaches ${file}, which imports ${path}; a client may depend only on ${allowedDependencies.join(', ')}`)
      }
      dependencies[path] = manifest.dependencies[path]
    }
  }
  return { code: outputFiles[0]?.text ?? '', dependencies }
}
