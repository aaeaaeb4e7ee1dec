// @ts-check
// Bundles the client's entry module with its libraries, and refuses a bundle that reaches the server or the addon.
import { isBuiltin } from 'node:module'
import { build } from 'esbuild'
import { entryPoints, packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'

/** Pure JavaScript. Bundled because it takes over 4 MB on disk when installed with its own dependencies. */
const allowedPackages = ['prom-client']
/**
 * prom-client is CommonJS and requires Node's built-in modules, for which any path will do. `import.meta.url` will not: it is undefined
 * once a user's bundler has turned this file into CommonJS.
 */
const banner = "import { createRequire as karstCreateRequire } from 'node:module'; const require = karstCreateRequire(process.execPath);"

/** @returns {Promise<{ code: string, packageFolders: string[] }>} the folders of the bundled packages are relative to the package root */
export async function bundleClient() {
  const { metafile, outputFiles } = await build({
    absWorkingDir: packageRoot, entryPoints: [`${entryPoints.client}.ts`], bundle: true, banner: { js: banner },
    format: 'esm', platform: 'node', target: 'node26', keepNames: true, metafile: true, write: false, logLevel: 'warning',
  })
  /** @type {Set<string>} */
  const packageFolders = new Set()
  for (const [file, { imports }] of Object.entries(metafile.inputs)) {
    const [folder] = /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file) ?? []
    if (folder !== undefined) {
      packageFolders.add(folder)
      continue
    }
    for (const { original: name } of imports) {
      if (name === undefined || name.startsWith('.') || isBuiltin(name) || allowedPackages.includes(name)) continue
      throw new SetupError(`the client reaches ${file}, which imports ${name}; a client may use only ${allowedPackages.join(', ')}`)
    }
  }
  return { code: outputFiles[0]?.text ?? '', packageFolders: [...packageFolders].sort() }
}
