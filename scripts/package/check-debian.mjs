// @ts-check
// Usage, as root: npm run check:deb [-- FOLDER]
// Boots a fresh Debian under systemd-nspawn with no network, and follows docs/install.md: install, start, put, upgrade, purge.
// It also runs `karst api` for two tenants.
// Then it runs the commands of compose.yaml on loopback, as the image's user. FOLDER keeps the bootstrapped system for the next run.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, chmodSync, copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parse } from 'yaml'
import { packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, runScript, withProgress } from '../install/steps.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { shippedMajor } from './node-runtime.mjs'

/** @typedef {(command: string) => string} Shell */

/** @param {string} command @param {readonly string[]} args */
const output = (command, args) => execFileSync(command, args, { encoding: 'utf8', stdio: 'pipe' }).trim()

/** @param {Shell} shell @param {string} command */
async function untilItSucceeds(shell, command) {
  for (const untilMs = Date.now() + 120_000; ; await sleep(500)) {
    try {
      return shell(command)
    } catch (error) {
      if (Date.now() > untilMs) throw error
    }
  }
}

/** @param {string} root @param {(shell: Shell) => Promise<void>} work */
async function withBootedSystem(root, work) {
  const machine = spawn('systemd-nspawn', ['--quiet', '--boot', '--private-network', '--register=no', '--keep-unit', '--console=passive',
    '--link-journal=no', '--directory', root], { stdio: ['ignore', 'ignore', 'inherit'] })
  const ended = once(machine, 'exit')
  /** @type {Shell} */
  const shell = command => {
    const init = readFileSync(`/proc/${machine.pid}/task/${machine.pid}/children`, 'utf8').trim()
    return output('nsenter', ['--all', '--root', '--wd', '--target', init, '/usr/bin/env', '-i', 'PATH=/usr/sbin:/usr/bin', 'sh', '-ec', command])
  }
  try {
    await untilItSucceeds(shell, 'systemctl is-active multi-user.target')
    await work(shell).catch(error => {
      console.error(shell('journalctl --no-pager --lines 40 --unit "karst-*" --unit "compose-*"'))
      throw error
    })
  } finally {
    machine.kill('SIGTERM')
    await ended
  }
}

/** @param {Shell} shell */
async function checkGuide(shell) {
  const guide = readFileSync(join(packageRoot, 'docs/install.md'), 'utf8')
  shell(/^systemctl enable --now .*/m.exec(guide)?.[0] ?? 'false')
  assert.match(shell('karst kv put hello world; curl -fsS http://127.0.0.1:20180/status'), /"role": ?"node"/)
  assert.equal(parseInt(shell('/opt/karst/node/node -p process.versions.node')), shippedMajor)
  shell('systemctl disable --now karst-node@node-1; systemctl stop karst-pd@pd-1; rm -r /var/lib/karst/*; systemctl reset-failed')
  console.log(`ok - PD and a node start on Node ${shippedMajor}, and take a write`)
}

/** @param {Shell} shell */
async function checkServices(shell) {
  shell('systemctl enable --now karst-pd@pd-1 karst-store@store-1 karst-store@store-2 karst-store@store-3')
  await untilItSucceeds(shell, 'karst ctl status')
  shell('karst kv put hello world')
  shell('systemctl reload karst-pd@pd-1 karst-store@store-1')
  console.log('ok - PD and three stores start, take a write and reload')
  console.log(`ok - ${shell('setpriv --reuid karst --regid karst --clear-groups /opt/karst/node/node /two-tenants.mjs karst 127.0.0.1:2379')}`)

  shell('systemctl disable karst-store@store-3; systemctl enable --now karst-node@store-3; systemctl reload karst-node@store-3')
  const running = () => shell('systemctl list-units --state=active,reloading --plain --no-legend "karst-*@*" | cut -d " " -f 1')
    + shell('karst ctl store --json').match(/"address"[^,]*/g)?.join()
  const units = running()
  assert.match(units, /^karst-node@store-3.service\nkarst-pd@pd-1.service\nkarst-store@store-1.service\nkarst-store@store-2.service"/)
  console.log('ok - a node unit adopts the store of the same name')

  const pids = () => ['store@store-1', 'node@store-3'].map(unit => shell(`systemctl show --property MainPID karst-${unit}`))
  const before = pids()
  shell('echo "# edited" >> /etc/karst/store-1.toml; logrotate --force /etc/logrotate.d/karst; dpkg --install /packages/*-2_*.deb')
  assert.ok(pids().every(pid => !before.includes(pid)))
  assert.equal(running(), units)
  assert.equal(shell('grep -c edited /etc/karst/store-1.toml; karst kv get hello'), '1\nworld')
  console.log('ok - an upgrade restarts the nodes, and keeps the units, the stores, their data and their configuration')

  const manual = readFileSync(join(packageRoot, 'docs/operate/disasters.md'), 'utf8')
  const recover = /karst ctl recover-pd --stores [^`]+/.exec(manual)?.[0].trim().replace('10.0.0.11', '127.0.0.1') ?? 'false'
  shell('systemctl stop karst-pd@pd-1; rm -r /var/lib/karst/pd-1')
  shell(`${recover} --yes; systemctl start karst-pd@pd-1`)
  await untilItSucceeds(shell, 'karst ctl scheduler resume all; karst ctl status')
  assert.match(shell('karst kv put again yes; karst kv get hello'), /world$/)
  console.log('ok - the unit starts a PD that root has rebuilt')
  shell('systemctl stop "karst-*"')
}

/** @param {Shell} shell @param {string} root */
async function checkCompose(shell, root) {
  /** @type {Record<string, { command: string, entrypoint?: string[], environment?: object, profiles?: string[] }>} */
  const services = parse(readFileSync(join(packageRoot, 'compose.yaml'), 'utf8'), { merge: true }).services
  const nodes = Object.entries(services).filter(([, { profiles }]) => profiles === undefined)
  appendFileSync(join(root, 'etc/hosts'), nodes.map(([name], at) => `127.0.1.${at + 2} ${name}\n`).join(''))
  for (const [name, { command, entrypoint = ['karst'], environment = {} }] of nodes) {
    // systemd, like Compose, reads $$ as $.
    const program = entrypoint.map(word => `'${word}'`).join(' ')
    const variables = Object.entries(environment).map(entry => `--setenv ${entry.join('=')}`).join(' ')
    shell(`install -d -o karst /srv/home /srv/${name} /srv/${name}/.karst; systemd-run --quiet --unit compose-${name} --remain-after-exit --uid karst \\
      --setenv HOME=/srv/home ${variables} --working-directory /srv/${name} --property LimitNOFILE=65536 ${program} ${command}`)
    if (name === 'pd') await untilItSucceeds(shell, 'curl -fsS http://pd:20180/ready')
  }
  for (const [name] of nodes) await untilItSucceeds(shell, `curl -fsS http://${name}:20180/ready`)
  assert.match(shell('karst kv put hello compose --pd pd:2379; karst kv get hello --pd pd:2379'), /compose$/)
  await untilItSucceeds(shell, 'curl -fsS -H "Authorization: Bearer $(cat /srv/pd/.karst/status-token)" http://pd:20180/dashboard/api/overview')
  shell('systemctl kill --kill-whom main compose-store-3')
  await untilItSucceeds(shell, 'systemctl show compose-store-3 | grep -qx ExecMainCode=1')
  assert.equal(shell('systemctl show --value --property ExecMainStatus compose-store-3'), '0')
  shell('systemctl stop "compose-*"')
  console.log('ok - the commands of compose.yaml form a cluster, pass the health check and stop cleanly on SIGTERM')
}

await runScript(async () => {
  if (process.getuid?.() !== 0 || !hasCommand('debootstrap') || !hasCommand('systemd-nspawn')) {
    throw new SetupError('this check needs root, debootstrap and systemd-container')
  }
  const folder = mkdtempSync(join(tmpdir(), 'karst-check-deb-'))
  const [base, root] = [resolve(process.argv[2] ?? join(folder, 'base')), join(folder, 'root')]
  try {
    const release = /^VERSION_CODENAME=(\w+)/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? 'stable'
    if (!existsSync(base)) {
      await withProgress(`bootstrapping ${release}`,
        () => run('debootstrap', 'debootstrap', ['--variant=minbase', '--include=systemd,systemd-sysv,dbus', release, base], folder))
    }
    await run('copying the system', 'cp', ['--archive', base, root], folder)
    copyFileSync(join(packageRoot, 'scripts/package/two-tenants.mjs'), join(root, 'two-tenants.mjs'))
    chmodSync(join(root, 'two-tenants.mjs'), 0o644)
    for (const revision of ['1', '2']) {
      await run('building the package', process.execPath, ['scripts/package/debian.mjs', join(root, 'packages'), revision], packageRoot)
    }
    // Only this step has the network, for the package's dependencies.
    await withProgress('installing', () => run('apt-get', 'chroot',
      [root, 'sh', '-ec', 'apt-get update; apt-get install -y --no-install-recommends curl logrotate /packages/*-1_*.deb'], folder))
    await withBootedSystem(root, async shell => {
      assert.equal(shell('command -v cc g++ make node || true'), '')
      await checkGuide(shell)
      await checkServices(shell)
      await checkCompose(shell, root)
      shell('systemctl start karst-pd@pd-1; apt-get purge -y karst')
      assert.equal(shell('ls -d /opt/karst /usr/bin/karst /etc/karst/*.toml 2>/dev/null || true'), '')
      assert.equal(shell('systemctl list-units --state=active --no-legend "karst-*@*"; ls /var/lib/karst'), 'pd-1\nstore-1\nstore-2\nstore-3')
      console.log('ok - purging stops the nodes, removes the program and keeps the data')
    })
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
})
