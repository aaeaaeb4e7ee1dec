// Bugs on purpose in the native reader of MVCC records. No simulator runs that code: the differential test has to find them.
import { execFile } from 'node:child_process'
import { cpSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { plantedFiles } from './plants.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const run = promisify(execFile)

export const isInNativeReader = ({ changes }) => changes.every(({ file }) => file.startsWith('native/mvcc/'))

/** A copy of the build, in which only what the plant touches is compiled again. @returns the addon */
async function buildAddon(plant, folder) {
  for (const part of ['native', 'binding.gyp', 'build']) cpSync(join(root, part), join(folder, part), { recursive: true, preserveTimestamps: true })
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
  for (const [file, text] of plantedFiles(plant)) writeFileSync(join(folder, file), text)
  await run('make', ['-C', join(folder, 'build'), '--assume-old=Makefile', 'BUILDTYPE=Release'])
  return join(folder, 'build/Release/karst.node')
}

/** @returns a row of hunt-plants.mjs */
export async function huntNative(plant, folder) {
  const started = performance.now()
  const addon = await buildAddon(plant, folder).catch(error => error)
  if (addon instanceof Error) return { status: 'stale', mistakes: [`it does not build: ${/error: .*/.exec(addon.stderr)?.[0] ?? addon.message}`] }
  const env = { ...process.env, KARST_ADDON: addon, TAP_BAIL: '1' }
  const { stdout } = await run(process.execPath, [join(root, 'dist/test/mvcc/native.test.js')], { env, maxBuffer: 1 << 26 }).catch(error => error)
  const seed = /not ok.*--seed=(\d+)/.exec(stdout)?.[1]
  const where = { level: 'native', seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  return seed === undefined ? { status: 'not found', ...where }
    : { status: 'found', seed: Number(seed), rule: 'the native reader answers as the reference', ...where }
}
