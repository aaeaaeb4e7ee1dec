/**
 * Checks on a host that its services would start, before any service stops.
 *
 * Root can read what a service cannot, and the unit's sandbox hides more. So the check runs in a temporary unit that copies the service's
 * own, with the operator's drop-ins. It reads copies of the new files, so that a failed check leaves the host's files as they were.
 */
import { posix } from 'node:path'
import { shellWord } from '../common/shell.js'
import { configuredValue, newDisksOf } from './checks.js'
import { configPathOf, dataPathOf, dropInFolderOf, hostPaths, instanceOf, unitOf, type Service } from './layout.js'
import type { RenderedFile } from './render.js'
import { waitForOtherScripts } from './scripts.js'
import { namesOf, type Surveyed, type Task } from './steps.js'

const folder = '/run/karst-start-check'
const masterKeys = ['master-key', 'previous-master-key'].map(name => `security.encryption.${name}.path`)
/**
 * The files that the check tries to read if the host's release has no --start-check. `karst cluster stop` meets such releases, and must
 * not stop a process whose master key exists only in its memory.
 */
const neededFiles = [masterKeys[0]!, 'security.status-token-file']

export interface StartCheck {
  readonly services: readonly Service[]
  /** The files that the host will get. Default: it keeps those that it has. */
  readonly files?: readonly RenderedFile[]
  /** The command that runs the release which the services will have. */
  readonly program?: string
}

const unitOverrides = [
  '[Service]',
  'Type=oneshot',
  'Restart=no',
  'WatchdogSec=0',
  'TimeoutStartSec=2min',
  // systemd would delete the service's runtime directory when the check ends.
  ...['RuntimeDirectory', 'ExecStartPre', 'ExecStart', 'ExecStartPost', 'ExecReload', 'ExecStop', 'ExecStopPost'].map(
    name => `${name}=`,
  ),
  `StandardOutput=append:${folder}/output`,
  'StandardError=inherit',
]

const pathsIn = (config: string, keys: readonly string[]): string[] =>
  keys.map(key => configuredValue(config, key)).filter(path => typeof path === 'string')

/** The user karst did not exist when the operator put a master key on a new host. No file but a key changes its owner. */
export const adoptKey = (path: string): string =>
  `key=${shellWord(path)}
if [ -f "$key" ] && [ ! -L "$key" ] && [ "$(stat -c %U "$key")" = root ] && [ "$(wc -c < "$key")" -le 66 ] &&
  grep -Eq '^[0-9a-fA-F]{64}' "$key"; then chown karst "$key"; fi`

export function startCheckScript(one: Surveyed, { services, files = [], program = 'karst' }: StartCheck): string {
  const { host, facts } = one
  const { address } = host
  const configOf = (service: Service): string => {
    const path = configPathOf(address, service)
    return files.find(file => file.path === path)?.text ?? facts.texts.get(path) ?? ''
  }
  const copyOf = (path: string): string =>
    files.some(file => file.path === path) ? `${folder}/${posix.basename(path)}` : path
  const withCopies = (text: string): string =>
    files.reduce((all, { path }) => all.replaceAll(`"${path}"`, `"${copyOf(path)}"`), text)
  const copy = ({ path, text, isPrivate }: RenderedFile): string =>
    `install -m ${isPrivate ? '600 -o karst -g karst' : '644'} /dev/null ${shellWord(copyOf(path))}
printf %s ${shellWord(withCopies(text))} >> ${shellWord(copyOf(path))}`
  const checkOf = (service: Service): string => `check-karst@${instanceOf(address, service)}.service`
  const unitPaths = services.map(service => shellWord(`/run/systemd/system/${checkOf(service)}`))
  const define = (service: Service, at: number): string => {
    const data = shellWord(dataPathOf(address, service))
    const command =
      `${program} ${service} --config ${shellWord(copyOf(configPathOf(address, service)))} ` +
      `--cluster-secret-file ${copyOf(hostPaths.secret)}${service === 'pd' ? ` --data-dir ${data}` : ''}`
    const body = [
      `if ${program} ${service} --help | grep -q start-check; then exec ${command} --start-check; fi`,
      ...pathsIn(withCopies(configOf(service)), neededFiles).map(path => `head -c 1 ${shellWord(path)} >/dev/null`),
      `exec ${command} --config-check`,
    ]
    const dropIns = files.filter(({ path }) => posix.dirname(path) === dropInFolderOf(address, service))
    const overrides = [...unitOverrides, `ExecStart=/bin/sh -e ${folder}/${service}.sh`]
    // A data folder marks a host as used, so only the service's first start creates it.
    return `printf '%s\\n' ${shellWord(body.join('\n'))} > ${folder}/${service}.sh
systemctl cat ${shellWord(unitOf(address, service))} > ${folder}/unit 2> ${folder}/output || { cat ${folder}/output >&2; exit 1; }
{
  cat ${[`${folder}/unit`, ...dropIns.map(({ path }) => shellWord(copyOf(path)))].join(' ')} | sed -n '/^\\[/h; G; s/\\n\\[Service\\]$//p'
  printf '%s\\n' ${overrides.map(shellWord).join(' ')}
  [ -d ${data} ] || echo StateDirectory=
} > ${unitPaths[at]!}`
  }
  const run = (service: Service): string => {
    const unit = shellWord(checkOf(service))
    const name = namesOf([service])
    const heading = `${name} could not start, so nothing was stopped. As the user karst, in the sandbox of its unit:`
    return `: > ${folder}/output
if ! systemctl start ${unit} 2>/dev/null; then
  echo ${shellWord(heading)} >&2
  [ -s ${folder}/output ] || journalctl --no-pager --quiet --output cat --lines 5 --unit ${unit} >&2
  tail -n 20 ${folder}/output >&2
  failed=1
fi`
  }
  const isNew = facts.dataFolders.length === 0
  const keys = new Set(services.flatMap(service => pathsIn(configOf(service), masterKeys)))
  const newDisks = services.includes('node') && files.length > 0 && host.disks.length > 0 ? newDisksOf(one) : []
  const clean = `rm -rf ${folder} ${unitPaths.join(' ')}; systemctl reset-failed 'check-karst@*' || true`
  return [
    waitForOtherScripts,
    `umask 022\nfailed=0\nclean() { ${clean}; }\nclean\ntrap clean EXIT\nmkdir -p ${folder} /run/systemd/system`,
    ...(isNew && keys.size > 0 ? ['chmod 755 /etc/karst/', ...[...keys].map(adoptKey)] : []),
    ...newDisks.map(disk => `install -d -m 700 -o karst -g karst ${shellWord(disk)}`),
    ...files.map(copy),
    // `systemctl cat` shows only the drop-ins that systemd has loaded.
    'systemctl daemon-reload',
    ...services.map(define),
    'systemctl daemon-reload',
    ...services.map(run),
    '[ $failed = 0 ]',
  ].join('\n')
}

/** @returns no step if there is no service to check */
export function startCheckSteps(one: Surveyed, check: StartCheck): Task[] {
  if (check.services.length === 0) return []
  const text = `check that ${namesOf(check.services)} can start`
  return [{ kind: 'task', host: one.host, text, run: ({ script }) => script(one.host, startCheckScript(one, check)) }]
}
