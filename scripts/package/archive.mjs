// @ts-check
// Usage: npm run pack:archive [-- FOLDER]
// Builds karst-VERSION-linux-ARCH.tar.gz from the pinned runtime. It needs only glibc, and runs wherever it is unpacked.
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { manifest } from '../install/package-root.mjs'
import { run, runScript, say, withProgress } from '../install/steps.mjs'
import { writeProgramFolder } from './program-folder.mjs'
import { pinnedRuntime } from './shipped-runtime.mjs'

await runScript(async () => {
  const runtime = pinnedRuntime()
  const folder = mkdtempSync(join(tmpdir(), 'karst-archive-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true }) })
  const name = `karst-${manifest.version}-linux-${process.arch}`
  const { glibc } = writeProgramFolder(runtime, join(folder, name))
  const path = resolve(process.env['INIT_CWD'] ?? '.', process.argv[2] ?? '.', `${name}.tar.gz`)
  mkdirSync(dirname(path), { recursive: true })
  // gzip, because a minimal Debian has neither xz nor zstd. The builder's umask must not decide who can run the program.
  const flags = ['--create', '--gzip', '--sort=name', '--owner=0', '--group=0', '--numeric-owner', '--mode=u+rwX,go+rX,go-w']
  await withProgress('compressing', () => run('tar', 'tar', [...flags, '--file', path, name], folder))
  say(`the archive needs glibc ${glibc} or newer`)
  console.log(path)
})
