/**
 * The shell scripts that change a host. They run as root under `sh -e`. Every variable part goes through `shellWord`. Each script
 * can be run again after an interruption, and none deletes anything in a data folder.
 */
import { posix } from 'node:path'
import { shellWord } from '../common/shell.js'
import { plaintextVariable } from '../config/plaintext.js'
import { configPathOf, hostPaths, unitOf, upgradeDropInOf, type Service } from './layout.js'
import type { RenderedFile } from './render.js'
import { progressPrefix } from './ssh.js'

export interface DebianPackage {
  /** The file on this machine. */
  readonly path: string
  readonly version: string
  readonly architecture: string
  readonly sha256: string
}

/** A script continues after its connection has closed, so the next command waits for it. */
export const waitForOtherScripts = `exec 9>/run/karst-cluster.lock
flock --wait 300 9 || { echo 'an earlier karst cluster command is still at work on this host' >&2; exit 1; }`

/**
 * `quietly` keeps a program's output away from the connection, whose end would otherwise kill dpkg with SIGPIPE.
 * needrestart would restart the units of all hosts together after apt has upgraded a library.
 */
export const packageTools = `${waitForOtherScripts}
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
quietly() { "$@" >/run/karst-cluster.log 2>&1 9>&- || { tail -n 20 /run/karst-cluster.log >&2; return 1; }; }
with_apt() {
  [ -z "$(dpkg --audit karst 2>/dev/null)" ] || quietly dpkg --force-confold --configure --pending || true
  apt-get --simulate --yes --allow-downgrades "$@" >/dev/null 2>&1 || quietly apt-get update
  quietly apt-get --yes --allow-downgrades --no-remove --no-install-recommends -o DPkg::Lock::Timeout=300 \\
    -o Dpkg::Options::=--force-confold "$@"
}`

/** How much of a service's log a halt shows. */
const journalLines = 20

const uploadOf = ({ sha256 }: DebianPackage): string => `${hostPaths.staging}/${sha256}.deb`
const unpackedOf = ({ sha256 }: DebianPackage): string => `${hostPaths.staging}/${sha256.substring(0, 16)}`
export const stagedProgram = (release: DebianPackage): string =>
  `${unpackedOf(release)}/opt/karst/node/node ${unpackedOf(release)}/opt/karst/bin/karst.mjs`

/** A one-line command that stores the package from its standard input, unless that ends early. */
export const uploadCommand = (release: DebianPackage): string =>
  `umask 022 && mkdir -p ${hostPaths.staging} && part=${hostPaths.staging}/$$.part && cat > $part && ` +
  `echo ${release.sha256} $part | sha256sum --check --quiet && mv $part ${uploadOf(release)}`

export const installScript = (release: DebianPackage): string => `${packageTools}
with_apt install --reinstall ${uploadOf(release)}
rm -rf ${hostPaths.staging}`

/**
 * Prints the release's warnings, and fails with its errors. A file lacks TLS only if its topology says so, and this check runs outside the
 * unit that has that consent.
 */
const configCheck = (program: string, service: Service, path: string): string =>
  `${plaintextVariable}=1 ${program} ${service} --config ${shellWord(path)} --config-check 2>&1 >/dev/null`

/** Replaces files. No configuration file is replaced unless the host's own release accepts all of them. */
export function configureScript(files: readonly RenderedFile[], newDisks: readonly string[]): string {
  const write = ({ path, text, isPrivate }: RenderedFile): string => {
    const temporary = shellWord(`${path}.new`)
    return `(umask 022; mkdir -p ${shellWord(posix.dirname(path))})
install -m ${isPrivate ? '600 -o karst -g karst' : '644'} /dev/null ${temporary}
printf %s ${shellWord(text)} > ${temporary}
sync ${temporary}`
  }
  const replace = ({ path }: RenderedFile): string => `mv ${shellWord(`${path}.new`)} ${shellWord(path)}`
  const check = ({ path, service }: RenderedFile): string[] =>
    service !== undefined && path.endsWith('.toml') ? [configCheck('karst', service, `${path}.new`)] : []
  const credentials = files.filter(file => !file.service)
  const configuration = files.filter(file => file.service)
  return [
    waitForOtherScripts,
    ...files.map(write),
    // The check reads the certificates.
    ...credentials.map(replace),
    ...configuration.flatMap(check),
    ...newDisks.map(disk => `install -d -m 700 -o karst -g karst ${shellWord(disk)}`),
    // The drop-in that allows a disk comes before the configuration that uses it.
    ...configuration.toReversed().map(replace),
    'sync -f /etc/karst',
  ].join('\n')
}

/**
 * Returns when the service serves. That has no time limit of its own, as behind a firewall, so the script reports the
 * service's last log line meanwhile. `reset-failed` also resets the unit's limit of five starts in ten minutes.
 * With --since, the --lines of Debian 12's journalctl counts from the start, so `tail` takes the last lines.
 */
export function unitScript(action: 'start' | 'restart', address: string, service: Service): string {
  const unit = shellWord(unitOf(address, service))
  return `systemctl daemon-reload
systemctl reset-failed ${unit} 2>/dev/null || true
systemctl enable --quiet ${unit}
since=@$(date +%s)
journal() { journalctl --no-pager --quiet --output cat --since $since --unit ${unit} | tail -n $1; }
while sleep 15 >/dev/null 2>&1; do echo "${progressPrefix}$(journal 1)"; done &
trap "kill $! 2>/dev/null || true" EXIT
systemctl ${action} ${unit} || { journalctl --sync >/dev/null 2>&1 || true; journal ${journalLines} >&2; exit 1; }`
}

export const journalScript = (address: string, service: Service): string =>
  `journalctl --no-pager --quiet --output cat --lines ${journalLines} --unit ${shellWord(unitOf(address, service))}`

/** The units stay enabled. A node stops before the PD member that it may need meanwhile. */
export const stopScript = (address: string, services: readonly Service[]): string =>
  [
    waitForOtherScripts,
    ...services.toReversed().map(service => `systemctl stop ${shellWord(unitOf(address, service))}`),
  ].join('\n')

export const reloadScript = (address: string, service: Service): string =>
  `systemctl daemon-reload\nsystemctl reload ${shellWord(unitOf(address, service))}`

export const disableScript = (address: string, service: Service): string =>
  `systemctl disable --quiet --now ${shellWord(unitOf(address, service))}`

/** Unpacks a release beside the installed one, installs its dependencies, and lets it check the host's configuration. */
export function stageScript(release: DebianPackage, address: string, services: readonly Service[]): string {
  const folder = unpackedOf(release)
  return `${packageTools}
[ -n "$(dpkg --audit karst)" ] || with_apt satisfy "$(dpkg-deb --field ${uploadOf(release)} Depends)"
if [ ! -d ${folder} ]; then
  rm -rf ${folder}.part
  dpkg-deb --extract ${uploadOf(release)} ${folder}.part
  sync -f ${folder}.part
  mv ${folder}.part ${folder}
fi
${services.map(service => configCheck(stagedProgram(release), service, configPathOf(address, service))).join('\n')}`
}

/** Restarts PD from the unpacked release, with the command line of that release's unit. The host's node keeps its own files. */
export function switchPdScript(release: DebianPackage, address: string): string {
  const dropIn = upgradeDropInOf(address)
  return `mkdir -p ${shellWord(posix.dirname(dropIn))}
{
  printf '%s\\n' ${shellWord(`# version ${release.version}`)} '[Service]' ExecStart=
  sed -n 's|^ExecStart=/usr/bin/karst |ExecStart=${stagedProgram(release)} |p' \\
    ${unpackedOf(release)}/usr/lib/systemd/system/karst-pd@.service
} > ${shellWord(`${dropIn}.new`)}
mv ${shellWord(`${dropIn}.new`)} ${shellWord(dropIn)}
${unitScript('restart', address, 'pd')}`
}

/**
 * Installs the package, whose postinst restarts the running units. If that fails, PD gets its drop-in back, so that it does not return
 * to the old release.
 * @param release  undefined if the host has the package, and only PD still runs from the staging folder
 */
export function upgradeScript(release: DebianPackage | undefined, address: string): string {
  const dropIn = shellWord(upgradeDropInOf(address))
  const aside = shellWord(`${upgradeDropInOf(address)}.old`)
  const restore = `[ ! -e ${aside} ] || mv ${aside} ${dropIn}; systemctl daemon-reload; exit 1`
  return `${packageTools}
systemctl reset-failed 'karst-*@*'
[ ! -e ${dropIn} ] || mv ${dropIn} ${aside}
${release ? `with_apt install --reinstall ${uploadOf(release)} || { ${restore}; }` : unitScript('restart', address, 'pd')}
rm -rf ${aside} ${hostPaths.staging}`
}
