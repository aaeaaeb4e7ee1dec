/** What the Debian package, the npm tarball and compose.yaml need at run time is there. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import t, { type Test } from 'tap'
import { parse } from 'yaml'
import { programPath } from '#package'
import { pinnedPackages } from '#scripts/install/pinned-runtime.mjs'
import { tidbLinkerFlags } from '#scripts/install/tidb.mjs'
import { neededPrograms, programFiles } from '#scripts/package/debian-contents.mjs'
import { relocateOpenssl } from '#scripts/package/node-runtime.mjs'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { markdownPages, prose, read, root } from '../docs/markdown.js'
import { writeFiles } from './kit.js'

/** @param entries  files, folders and recursive patterns, as in package.json */
function deadLinks(entries: readonly string[]): string[] {
  const patterns = entries.map(entry => new RegExp(`^${entry.replaceAll('.', '\\.').replace('**/*', '.*')}(/|$)`))
  const isPacked = (path: string): boolean => patterns.some(pattern => pattern.test(path))
  return markdownPages()
    .filter(isPacked)
    .flatMap(page =>
      [...prose(read(page)).matchAll(/(?:\]\(|\b(?:src|srcset|href)=")([^)\s#"]+)/g)]
        .map(([, target]) => target!)
        .filter(target => !/^[a-z]+:/.test(target) && !isPacked(join(dirname(page), target)))
        .map(target => `${page}: ${target}`),
    )
}

t.test('every link of a packaged page leads to a packaged file', async t => {
  t.ok(deadLinks(['README.md']).includes('README.md: docs/install.md'), 'a dead link is noticed')
  t.same(deadLinks(programFiles()), [], 'the Debian package')
  const { files } = JSON.parse(read('package.json')) as { files: string[] }
  t.same(
    deadLinks([...files, 'README.md', 'LICENSE', 'package.json']),
    [],
    'the npm tarball: add the target to "files" in package.json',
  )
})

t.test('the Debian package depends on the programs that its units run', async t => {
  const programs = readdirSync(join(root, 'packaging/systemd'))
    .filter(name => name.endsWith('.service'))
    .flatMap(name => [...read(`packaging/systemd/${name}`).matchAll(/^Exec\w+=(\S+)/gm)].map(([, program]) => program!))
  t.same(new Set(programs.filter(program => !(program in neededPrograms))), new Set(['/opt/karst/bin/karst.mjs']))
  t.equal(neededPrograms['/bin/kill'], 'procps')
})

t.test(
  'compose.yaml: the dashboard serves a client that is not on loopback, with the token that docs/deploy/containers.md prints',
  async t => {
    const {
      services: { pd },
    } = parse(read('compose.yaml'), { merge: true }) as { services: { pd: { entrypoint?: string[]; command: string } } }
    const home = folder(t)
    for (const name of ['.karst', 'bin']) mkdirSync(join(home, name))
    writeFileSync(join(home, 'bin/karst'), `#!/bin/sh\nexec '${process.execPath}' '${programPath}' "$@"\n`, {
      mode: 0o755,
    })
    const [client, peer, status] = await loopbackPorts([0, 0, 0])
    const command = pd.command
      .replace('pd:2379', `127.0.0.1:${client}`)
      .replace('pd:2380', `127.0.0.1:${peer}`)
      .replace('pd:20180', `127.0.0.1:${status}`)
    const [program, ...args] = [
      ...(pd.entrypoint ?? ['karst']).map(word => word.replaceAll('$$', () => '$')),
      ...command.split(' '),
    ]
    const overview = (headers: object): Promise<Response> =>
      fetch(`http://127.0.0.1:${status}/dashboard/api/overview`, {
        headers: { 'x-forwarded-for': '172.29.79.1', ...headers },
      })
    const tokens = new Set<string>()
    for (const start of ['first start', 'restart']) {
      const child = spawn(program!, args, {
        cwd: home,
        env: { HOME: home, PATH: `${home}/bin:${process.env.PATH}` },
        stdio: 'ignore',
      })
      const exited = once(child, 'exit')
      t.teardown(() => child.kill('SIGKILL'))
      const afterStart = async (): Promise<number | undefined> => {
        const { status: code } = await overview({})
        return code === 503 ? undefined : code
      }
      t.equal(await waitFor('PD', patienceMs, afterStart, 100), 401)
      const token = execFileSync(
        'sh',
        ['-c', /compose exec pd (.*token.*)/.exec(read('docs/deploy/containers.md'))![1]!],
        {
          cwd: home,
          encoding: 'utf8',
        },
      )
      tokens.add(token)
      await t.resolves(
        waitFor(
          'the data',
          patienceMs,
          async () => (await overview({ authorization: `Bearer ${token.trim()}` })).ok || undefined,
        ),
        start,
      )
      child.kill('SIGTERM')
      t.same(await exited, [0, null], 'the node itself gets the signal')
    }
    t.equal(tokens.size, 1)
  },
)

t.test("the package's OpenSSL reads nothing from the folder in which the builder had Node", async t => {
  const library = Buffer.from('a\0/root/n/ssl\0DIR: "/root/n/ssl/certs"\0/root/next\0', 'latin1')
  t.equal(
    relocateOpenssl(library, '/root/n').toString('latin1'),
    'a\0/etc/ssl\0\0\0\0DIR: "/etc/ssl/certs"\0\0\0\0/root/next\0',
  )
})

/** Runs the Dockerfile's step that calls `program`. @returns the arguments that the program gets */
function argumentsInImage(t: Test, program: string, cwd: string, machine = 'x86_64'): string[] {
  const steps = [
    ...read('Dockerfile')
      .replaceAll('\\\n', '')
      .matchAll(/^RUN (.*)/gm),
  ].map(([, step]) => step!)
  const path = folder(t)
  writeFiles(path, { [program]: '#!/bin/sh\nprintf "%s\\n" "$@"', uname: `#!/bin/sh\necho ${machine}` })
  const options = { cwd: join(root, cwd), env: { PATH: `${path}:${process.env.PATH}` }, encoding: 'utf8' } as const
  const step = steps.find(one => one.includes(`&& ${program} `))!
  return execFileSync('sh', ['-c', step], options).trim().replace(/ +/g, ' ').split('\n')
}

t.test('the image has the pinned runtime, and the version of TiDB, that a clone has', async t => {
  const packagesOn = (machine: string): string[] =>
    argumentsInImage(t, 'micromamba', '.', machine).filter(word => word.includes('='))
  t.strictSame(packagesOn('x86_64'), pinnedPackages('x64'))
  t.strictSame(packagesOn('aarch64'), pinnedPackages('arm64'))
  t.match(pinnedPackages('arm64'), [/^nodejs=26\.[\d.]+$/, /^rocksdb=[\d.]+$/])
  t.strictSame(
    pinnedPackages('x64').filter(pin => !/^[\w-]+=[\w.]+=\w+$/.test(pin)),
    [],
    'each package has a version and a build',
  )
  const args = argumentsInImage(t, 'go', 'packaging/tidb')
  t.equal(args[args.indexOf('-ldflags') + 1], tidbLinkerFlags())
})

t.test('compose.yaml builds no tag twice', async t => {
  const { services } = parse(read('compose.yaml'), { merge: true }) as { services: Record<string, { image?: string }> }
  t.strictSame(
    Object.values(services).flatMap(({ image }) => image ?? []),
    ['karst'],
  )
})
