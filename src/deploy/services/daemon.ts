/**
 * What TiDB, the HTTP API, Prometheus and the node exporter have in common: a user, a unit, a folder of files, and a port that shows
 * readiness.
 *
 * None of them holds the cluster's data, so nothing about them needs the operator's folder to remember it. A marker file on the host
 * says that the process has not read its files yet. It is written before they change and deleted when the process is ready again, so
 * any later command finishes an interrupted one, also from a folder that was rebuilt.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { packageRoot } from '#package'
import { shellWord } from '../../common/shell.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { sha256Of } from '../checks.js'
import type { StepContext } from '../executor.js'
import { addonCertificateOf, addonCertificatePaths, addonNames, type AddonCertificateKind } from '../layout.js'
import type { Facts } from '../probe.js'
import { header, type Credentials } from '../render.js'
import { waitForOtherScripts } from '../scripts.js'
import type { Host, Topology } from '../topology.js'

export interface ServiceFile {
  readonly path: string
  readonly text: string
  /** Only the service's user may read it. */
  readonly isPrivate?: true
  /** What a running process needs after a change. */
  readonly needs?: 'restart' | 'reload'
}

export interface Daemon {
  readonly kind: AddonCertificateKind
  readonly title: string
  /** Debian's package, whose unit of the same name must never start. */
  readonly debianPackage?: string
  readonly runsOn: (host: Host, topology: Topology) => boolean
  readonly ports: (topology: Topology) => readonly number[]
  readonly files: (host: Host, topology: Topology, credentials: Credentials) => ServiceFile[]
  /** Returns 200 when the service is ready, to a client on its host that has the service's own certificate. */
  readonly readyUrl: (host: Host, topology: Topology) => string
}

/** The Node of karst's package, which every host has. */
export const hostNode = '/opt/karst/node/node'
export const unitPathOf = (name: string, type = 'service'): string => `/etc/systemd/system/${name}.${type}`
export const markerOf = (name: string, action: 'restart' | 'reload'): string => `/etc/${name}/pending-${action}`
export const packagedText = (path: string): string => readFileSync(join(packageRoot, path), 'utf8')
export const schemeOf = ({ tls }: Topology): string => (tls ? 'https' : 'http')

export const isDeployed = (facts: Facts, name: string): boolean => facts.hashes.has(unitPathOf(name))
export const unitStateOf = (facts: Facts, unit: string): string =>
  facts.lines('addon').find(([name]) => name === unit)?.[1] ?? 'inactive'
export const changedFiles = (facts: Facts, files: readonly ServiceFile[]): ServiceFile[] =>
  files.filter(({ path, text }) => facts.hashes.get(path) !== sha256Of(text))

/** The lines that a plan shows for the files whose text the probe has read. */
export function changedLines(facts: Facts, files: readonly ServiceFile[]): string[] {
  return files.flatMap(({ path, text }) => {
    const before = facts.texts.get(path)?.split('\n')
    const after = text.split('\n')
    if (before === undefined) return []
    return [
      ...before.filter(line => !after.includes(line)).map(line => `- ${line.trim()}`),
      ...after.filter(line => !before.includes(line)).map(line => `+ ${line.trim()}`),
    ]
  })
}

/** @param needs  what the service needs after its own certificate has changed. Each reads its CA only when it starts. */
export function certificateFilesOf(
  kind: AddonCertificateKind,
  address: string,
  { pem }: Credentials,
  needs?: 'reload',
): ServiceFile[] {
  const paths = addonCertificatePaths(kind)
  const name = addonCertificateOf(address, kind)
  return [
    { path: paths.ca, text: pem('ca'), needs: 'restart' },
    { path: paths.cert, text: pem(name), ...(needs && { needs }) },
    { path: paths.key, text: pem(`${name}-key`), isPrivate: true, ...(needs && { needs }) },
  ]
}

export const sandbox = `NoNewPrivileges=yes
CapabilityBoundingSet=
UMask=0077
ProtectKernelTunables=yes
ProtectKernelModules=yes
ProtectControlGroups=yes
LockPersonality=yes
RestrictNamespaces=yes
RestrictSUIDSGID=yes`

export const ownFilesOnly = 'ProtectSystem=strict\nProtectHome=yes\nPrivateTmp=yes\nPrivateDevices=yes'

/** The service is restarted without a limit, because it may only be waiting for the cluster, or for its address after a boot. */
export function unitFileOf({ kind, title }: Pick<Daemon, 'kind' | 'title'>, service: string): ServiceFile {
  const name = addonNames[kind]
  const text = `${header}
[Unit]
Description=${title} of a karst cluster
Wants=network-online.target
After=network-online.target
StartLimitIntervalSec=0

[Service]
Type=exec
User=${name}
Group=${name}
StateDirectory=${name}
StateDirectoryMode=0700
Restart=always
RestartSec=10s
${service}
${sandbox}

[Install]
WantedBy=multi-user.target
`
  return { path: unitPathOf(name), text, needs: 'restart' }
}

/**
 * Replaces files, the unit last: a host counts as having the service once it has the unit.
 * @param check  runs when the new files are there as PATH.new, and none is replaced yet
 */
export function writeScript(name: string, user: string, files: readonly ServiceFile[], check = ''): string {
  const write = ({ path, text, isPrivate }: ServiceFile): string => `mkdir -p ${posix.dirname(path)}
install -m ${isPrivate ? `600 -o ${user} -g ${user}` : '644'} /dev/null ${path}.new
printf %s ${shellWord(text)} > ${path}.new
sync ${path}.new`
  const isUnit = ({ path }: ServiceFile): number => Number(path === unitPathOf(name))
  return [
    waitForOtherScripts,
    'umask 022',
    `getent passwd ${user} >/dev/null || useradd --system --user-group --home-dir /var/lib/${user} --shell /usr/sbin/nologin ${user}`,
    `mkdir -p /etc/${name}`,
    ...files.map(write),
    check,
    ...new Set(files.flatMap(({ needs }) => (needs ? `touch ${markerOf(name, needs)}` : []))),
    ...files.toSorted((left, right) => isUnit(left) - isUnit(right)).map(({ path }) => `mv ${path}.new ${path}`),
    `sync -f /etc/${name}`,
  ].join('\n')
}

/** Keeps /var/lib/NAME, and Debian's package with its masked unit. */
export const removeScript = (name: string, units: readonly string[]): string => `${waitForOtherScripts}
${units.map(unit => `[ ! -e /etc/systemd/system/${unit} ] || systemctl disable --quiet --now ${unit}`).join('\n')}
rm -rf /etc/${name} /opt/${name} ${units.map(unit => `/etc/systemd/system/${unit}`).join(' ')}
systemctl daemon-reload`

export const lastLogLines = (name: string, count: number): string =>
  `journalctl --no-pager --quiet --output cat --lines ${count} --unit ${name}.service | cut -c 1-400`

const getProgram = `const [url, folder] = process.argv.slice(1), pem = name => fs.readFileSync(folder + "/" + name + ".pem")
const options = url.startsWith("https") ? { ca: pem("ca"), cert: pem("cert"), key: pem("key") } : {}
const fail = text => { console.log(url + ": " + text); process.exit(1) }
const onResponse = response => response.statusCode === 200 ? response.pipe(process.stdout) : fail("status " + response.statusCode)
require(url.split(":")[0]).get(url, { ...options, signal: AbortSignal.timeout(10000) }, onResponse)
  .on("error", error => fail(error.message))`

/** Prints the body of a URL, or fails. It runs on the host, so the operator's machine need not reach the port. */
export const getCommand = (kind: AddonCertificateKind, url: string): string =>
  `${hostNode} -e ${shellWord(getProgram)} ${shellWord(url)} /etc/${addonNames[kind]}`

/** Makes the process use its files, and waits until it is ready. @throws CommandError with its log if it exits */
export async function bringUp(context: StepContext, daemon: Daemon, host: Host, topology: Topology): Promise<void> {
  const name = addonNames[daemon.kind]
  const restart = markerOf(name, 'restart')
  const reload = markerOf(name, 'reload')
  await context.script(
    host,
    `systemctl daemon-reload
systemctl enable --quiet ${name}
if [ -e ${restart} ] || ! systemctl is-active --quiet ${name}; then
  touch ${restart}
  systemctl restart ${name} || { ${lastLogLines(name, 12)} >&2; exit 1; }
elif [ -e ${reload} ]; then systemctl reload ${name} 2>/dev/null || systemctl restart ${name}
fi`,
  )
  const poll = `for attempt in 1 2 3 4 5; do
  systemctl is-active --quiet ${name} || { echo exited; ${lastLogLines(name, 12)}; exit 0; }
  if reason=$(${getCommand(daemon.kind, daemon.readyUrl(host, topology))}); then rm -f ${restart} ${reload}; exit 0; fi
  sleep 2
done
echo "$reason"`
  let output = ''
  await context.until(`${host.address}: ${daemon.title} is not ready`, async () => {
    output = (await context.world.remote.run(host, poll)).trim()
    return output === '' || output.startsWith('exited') ? [] : [output]
  })
  if (output !== '')
    throw new CommandError('HostFailed', `${host.address}: ${daemon.title} ${output.replaceAll('\n', '\n    ')}`)
}
