/** Prometheus' own checker. Where it is not installed, it is unpacked from Debian's package: that needs no root and starts no service. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { hasCommand } from '../../bench/harness/tools.js'

const toolsFolder = fileURLToPath(new URL('../../tools/', import.meta.url))
export const opsFile = (name: string): string => fileURLToPath(new URL(`../../../ops/${name}`, import.meta.url))

function inNewFolder<T>(parent: string, work: (folder: string) => T): T {
  mkdirSync(parent, { recursive: true })
  const folder = mkdtempSync(join(parent, 'promtool-'))
  try {
    return work(folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/** With lists of its own, so that it takes no lock that another apt-get may hold. */
function unpack(folder: string, to: string): void {
  mkdirSync(join(folder, 'lists/partial'), { recursive: true })
  const options = [
    `Dir::State::lists=${folder}/lists`,
    `Dir::Cache=${folder}`,
    // Container images turn this cache off, and each call then parses all lists again.
    'Dir::Cache::pkgcache=pkgcache.bin',
    'Acquire::Retries=5',
  ].flatMap(option => ['-o', option])
  // Its hooks would empty the cache of the whole machine.
  writeFileSync(
    join(folder, 'apt.conf'),
    '#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n',
  )
  let said = ''
  const apt = (...words: string[]): boolean => {
    const { status, stderr, error } = spawnSync('apt-get', ['-qq', '-c', 'apt.conf', ...options, ...words], {
      cwd: folder,
      encoding: 'utf8',
    })
    said += error?.message ?? stderr
    return status === 0
  }
  apt('update')
  // It is a package of its own in later releases.
  if (!apt('download', 'promtool') && !apt('download', 'prometheus'))
    throw new Error(`please install promtool; apt-get did not get it: ${said}`)
  execFileSync('dpkg-deb', ['--extract', readdirSync(folder).find(name => name.endsWith('.deb'))!, 'root'], {
    cwd: folder,
  })
  renameSync(join(folder, 'root/usr/bin/promtool'), to)
}

function locate(): string {
  if (hasCommand('promtool')) return 'promtool'
  const path = join(toolsFolder, 'promtool')
  if (!existsSync(path))
    inNewFolder(toolsFolder, folder => {
      unpack(folder, path)
    })
  return path
}

const program = locate()

/** @returns what it objects to; '': nothing */
export function promtool(words: readonly string[], input?: string): string {
  const { status, stdout, stderr, error } = spawnSync(program, words, {
    input,
    encoding: 'utf8',
    env: { ...process.env, GOGC: '400' },
  })
  return status === 0 ? '' : `exit ${status}: ${error?.message ?? stdout + stderr}`
}

/** @param tests  the content of a file for `promtool test rules`: JSON is YAML, too */
export function testRules(tests: object): string {
  return inNewFolder(tmpdir(), folder => {
    writeFileSync(join(folder, 'tests.yml'), JSON.stringify(tests))
    return promtool(['test', 'rules', join(folder, 'tests.yml')])
  })
}
