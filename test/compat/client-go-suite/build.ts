/** Builds the integration tests of a checkout of tikv/client-go, in a copy and without TiDB. */
import { execFileSync } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export interface TestProgram {
  readonly program: string
  readonly folder: string
  /** The top-level tests that use the cluster, in the order of `go test`. */
  readonly tests: readonly string[]
}

const standIn = fileURLToPath(new URL('../../../../test/compat/client-go-suite/notidb.go', import.meta.url))
const standInPath = 'github.com/tikv/client-go/v2/integration_tests/notidb'
const tidbImport = /^\t(\w+ )?"github\.com\/pingcap\/tidb\/[\w/]*?(\w+)"$/gm
/** What the tests need beyond the client's own modules. */
const testModules = /github\.com\/(?:tidwall|ninedraft)\/\S+ v\S+/g

const testFiles = (folder: string): string[] =>
  readdirSync(folder)
    .filter(name => name.endsWith('_test.go'))
    .sort()
    .map(name => join(folder, name))

/** The other tests create a mock, whatever `--with-tikv` says. */
function clusterTests(source: string): string[] {
  if (!/\*withTiKV|NewTest(Uni)?Store\(/.test(source)) return []
  return [...source.matchAll(/^func (Test\w+)\(t \*testing\.T\) \{$([^]*?)^\}$/gm)].flatMap(([, name, body]) =>
    body!.includes('NewMockTiKV(') ? [] : name!,
  )
}

/** The tests become packages of the client's own module. @param copy  a folder that is replaced */
export function buildSuite(checkout: string, copy: string): { readonly txn: TestProgram; readonly raw: TestProgram } {
  rmSync(copy, { recursive: true, force: true })
  cpSync(checkout, copy, { recursive: true, dereference: true, filter: path => basename(path) !== '.git' })
  const tests = join(copy, 'integration_tests')
  const modules = readFileSync(join(tests, 'go.mod'), 'utf8').match(testModules) ?? []
  rmSync(join(tests, 'go.mod'))
  cpSync(standIn, join(tests, 'notidb/notidb.go'))
  for (const file of testFiles(tests)) {
    const source = readFileSync(file, 'utf8')
    writeFileSync(
      file,
      source.replace(
        tidbImport,
        (_line, alias: string | undefined, name: string) => `\t${alias ?? `${name} `}"${standInPath}"`,
      ),
    )
  }
  const go = (...args: string[]): void => {
    execFileSync('go', args, { cwd: copy, stdio: 'inherit', env: { ...process.env, GOWORK: 'off' } })
  }
  go('mod', 'edit', ...modules.map(module => `-require=${module.replace(' ', '@')}`))
  const build = (folder: string): TestProgram => {
    const program = join(folder, 'suite.test')
    go('test', '-c', '-mod=mod', '-vet=off', '-o', program, folder)
    return { program, folder, tests: testFiles(folder).flatMap(file => clusterTests(readFileSync(file, 'utf8'))) }
  }
  return { txn: build(tests), raw: build(join(tests, 'raw')) }
}
