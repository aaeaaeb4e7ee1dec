#!/usr/bin/env node
// Transpiles src/, test/ and bench/ into dist/, one output per source file: Piscina and worker_threads
// need real paths, and stack traces stay simple. Types are checked by `npm run check`, not here.
import { build, version } from 'esbuild'
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, existsSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { hashOf } from './install/files.mjs'
import { entryPoints as publicEntries, packageRoot as root } from './install/package-root.mjs'

function sources(folder) {
  const found = []
  for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) found.push(...sources(path))
    else if (entry.name.endsWith('.ts') && !entry.name.endsWith('.d.ts')) found.push(path)
  }
  return found
}

/** Removes outputs whose source is gone: a deleted test must not keep on running. */
function sweep(folder, wanted) {
  if (!existsSync(folder)) return
  for (const entry of readdirSync(folder)) {
    const path = join(folder, entry)
    // A map goes with its script, which may have come first.
    if (!existsSync(path)) continue
    if (statSync(path).isDirectory()) sweep(path, wanted)
    else if (path.endsWith('.js') && !wanted.has(path)) {
      rmSync(path)
      rmSync(`${path}.map`, { force: true })
    }
  }
}

/** The dashboard's page with its libraries, as PD serves it. */
const buildPage = () => build({
  absWorkingDir: join(root, 'src/dashboard/page'),
  entryPoints: ['main.tsx', 'style.css', 'index.html', 'icon.svg'],
  loader: { '.html': 'copy', '.svg': 'copy' },
  outdir: join(root, 'dist/dashboard'),
  bundle: true,
  minify: true,
  format: 'esm',
  target: 'es2022',
  logLevel: 'warning',
})

/** Points entry/index.js and entry/sim.js at dist/ (see entry/README.md). */
function linkEntries() {
  mkdirSync(join(root, 'entry/built'), { recursive: true })
  const imports = {}
  for (const name of ['index', 'sim']) {
    writeFileSync(join(root, `entry/built/${name}.js`), `export * from '../../dist/${publicEntries[name]}.js'\n`)
    imports[`#${name}`] = `./built/${name}.js`
  }
  writeFileSync(join(root, 'entry/package.json'), `${JSON.stringify({ type: 'module', imports })}\n`)
}

const outputOf = path => join(root, 'dist', path.replace(/\.ts$/, '.js'))
/** A line for each output: the hash of what it was made from, and its time, which shows if another build has replaced it. */
const madeFrom = join(root, 'dist/.karst-sources')

/** Transpiles the files that have changed since the last build. Each is transpiled alone, so no other file affects its output. */
async function transpile(paths) {
  const tools = hashOf(['scripts/build.mjs', ...['tsconfig.json', 'test/tsconfig.json'].filter(path => existsSync(join(root, path)))], version)
  const hashes = paths.map(path => hashOf([path], tools))
  const lineOf = at => `${hashes[at]} ${statSync(outputOf(paths[at]), { throwIfNoEntry: false })?.mtimeMs}`
  const known = new Set(existsSync(madeFrom) ? readFileSync(madeFrom, 'utf8').split('\n') : [])
  await build({
    absWorkingDir: root,
    entryPoints: paths.filter((_, at) => !known.has(lineOf(at))),
    outdir: 'dist',
    outbase: '.',
    format: 'esm',
    platform: 'node',
    target: 'node26',
    sourcemap: 'linked',
    sourcesContent: false,
    logLevel: 'warning',
  })
  writeFileSync(madeFrom, paths.flatMap((path, at) => (hashes[at] === hashOf([path], tools) ? [lineOf(at)] : [])).join('\n'))
}

export async function buildAll() {
  await buildPage()
  const entryPoints = ['src', 'test', 'bench'].filter(folder => existsSync(join(root, folder))).flatMap(sources)
  await transpile(entryPoints)
  const wanted = new Set(entryPoints.map(outputOf))
  for (const folder of ['src', 'test', 'bench']) sweep(join(root, 'dist', folder), wanted)
  linkEntries()
  return entryPoints.length
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const started = performance.now()
  // bootstrap.mjs and `npm pack` trust this stamp, which no longer describes dist/.
  rmSync(join(root, 'dist/.karst-stamp'), { force: true })
  const count = await buildAll()
  console.log(`built ${count} files into ${relative(process.cwd(), join(root, 'dist')) || 'dist'} in ${Math.round(performance.now() - started)} ms`)
}
