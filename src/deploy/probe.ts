/** What a command learns about a host: the read-only script that collects it, and the parser of its output. */
import { posix } from 'node:path'
import { shellWord } from '../common/shell.js'
import {
  configPathOf,
  dataPathOf,
  disksDropInOf,
  founderDropInOf,
  hostPaths,
  plaintextDropInOf,
  services,
  unitOf,
  upgradeDropInOf,
  type Service,
} from './layout.js'
import { waitForOtherScripts } from './scripts.js'

export interface DiskFacts {
  /** `missing`: not even its parent exists. `empty` includes a folder that can be created. */
  readonly content: 'missing' | 'empty' | 'node' | 'other'
  readonly freeBytes: number
  readonly mountPoint: string
}

export interface Facts {
  readonly hasSystemd: boolean
  /** Debian's name for it; '' without dpkg. */
  readonly architecture: string
  /** The version of the karst package; '' if there is none. */
  readonly version: string
  /** False if dpkg was interrupted. */
  readonly isPackageWhole: boolean
  /** The version that PD runs from the staging folder during an upgrade, or ''. */
  readonly stagedPdVersion: string
  readonly ownAddresses: readonly string[]
  /** The IP address that the host's address means on the host itself. */
  readonly resolvedAddress: string
  /** systemd's ActiveState of each karst unit. */
  readonly units: ReadonlyMap<string, string>
  readonly enabledUnits: readonly string[]
  /** The names in /var/lib/karst. */
  readonly dataFolders: readonly string[]
  readonly hasPdData: boolean
  readonly serial: number
  readonly listeningPorts: readonly number[]
  readonly openFilesMax: number
  /** The SHA-256 of each file that karst manages, by path. */
  readonly hashes: ReadonlyMap<string, string>
  /** The text of those that are not secret. */
  readonly texts: ReadonlyMap<string, string>
  readonly disks: ReadonlyMap<string, DiskFacts>
  /** The host's clock minus this machine's lies between these. */
  readonly clockOffsetMs: { readonly min: number; readonly max: number }
  /** The other words of each line of the output that starts with `word`. */
  readonly lines: (word: string) => string[][]
}

export const stateOf = (facts: Facts, address: string, service: Service): string =>
  facts.units.get(unitOf(address, service)) ?? 'inactive'
export const isActive = (facts: Facts, address: string, service: Service): boolean =>
  ['active', 'reloading'].includes(stateOf(facts, address, service))

/**
 * Each line of the output is a word and a value. Disks are reported in the order given.
 * @param more  further lines of script, which may pipe into `each WORD`
 */
export function probeScript(address: string, disks: readonly string[], more: readonly string[] = []): string {
  const texts = [...services.map(service => configPathOf(address, service)), disksDropInOf(address)]
  const hashed = [
    hostPaths.secret,
    hostPaths.ca,
    hostPaths.cert,
    hostPaths.key,
    hostPaths.access,
    founderDropInOf(address),
    ...services.map(service => plaintextDropInOf(address, service)),
    ...texts,
  ]
  return `${waitForOtherScripts}
set +e
exec 2>/dev/null
each() { sed "s/^/$1 /"; }
disk() {
  content=empty folder=$1
  if [ -e "$1/NODE.json" ]; then content=node
  elif [ -d "$1" ]; then [ -z "$(ls -A "$1" | grep -vxF -e lost+found -e NODE.new)" ] || content=other
  elif [ -e "$1" ]; then content=other
  elif [ ! -d "$2" ]; then content=missing
  fi
  while [ ! -d "$folder" ]; do folder=$(dirname "$folder"); done
  printf 'disk %s %s\\n' $content "$(df -k --output=avail,target "$folder" | tail -n 1)"
}
[ -d /run/systemd/system ] && echo systemd yes
dpkg --print-architecture | each architecture
dpkg-query --show --showformat '\${db:Status-Status} \${Version}\\n' karst | each package
sed -n 's/^# version /staged /p' ${shellWord(upgradeDropInOf(address))}
each serial < ${hostPaths.serial}
nproc | each cores
sed -n 's/^MemTotal:/memory/p' /proc/meminfo
hostname -I | each own
getent ahosts ${shellWord(address)} | each resolved
systemctl list-units --all --plain --no-legend 'karst-*@*' | each unit
ls /etc/systemd/system/multi-user.target.wants | grep '^karst-.*@' | each enabled
ls ${hostPaths.data} | grep -vxF lost+found | each data
[ -n "$(ls -A ${shellWord(dataPathOf(address, 'pd'))})" ] && echo pd yes
grep -h ' 0A ' /proc/net/tcp /proc/net/tcp6 | each listener
sed -n 's/^Max open files/files/p' /proc/1/limits
sha256sum ${hashed.map(shellWord).join(' ')} | each hash
for file in ${texts.map(shellWord).join(' ')}; do [ -e "$file" ] && echo "text $file $(base64 -w 0 "$file")"; done
${disks.map(disk => `disk ${shellWord(disk)} ${shellWord(posix.dirname(disk))}`).join('\n')}
${more.join('\n')}
echo clock "$(date +%s%3N)"`
}

/** @param sentMs, receivedMs  this machine's wall clock before and after the script */
export function parseFacts(output: string, disks: readonly string[], sentMs: number, receivedMs: number): Facts {
  const lines = output.split('\n').map(line => line.trim().split(/\s+/))
  const all = (word: string): string[][] => lines.filter(([first]) => first === word).map(line => line.slice(1))
  const one = (word: string): string[] => all(word)[0] ?? []
  const [status = 'not-installed', version = ''] = one('package')
  const clockMs = Number(one('clock')[0])
  return {
    hasSystemd: one('systemd').length > 0,
    architecture: one('architecture')[0] ?? '',
    version: ['not-installed', 'config-files'].includes(status) ? '' : version,
    isPackageWhole: status === 'installed',
    stagedPdVersion: one('staged')[0] ?? '',
    ownAddresses: one('own'),
    resolvedAddress: one('resolved')[0] ?? '',
    units: new Map(all('unit').map(([name = '', , state = '']) => [name, state])),
    enabledUnits: all('enabled').flat(),
    dataFolders: all('data').map(words => words.join(' ')),
    hasPdData: one('pd').length > 0,
    serial: Number(one('serial')[0]) || 0,
    listeningPorts: all('listener').map(([, local = '']) => parseInt(local.split(':')[1] ?? '', 16)),
    openFilesMax: Number(one('files')[1]) || Infinity,
    hashes: new Map(all('hash').map(([hash = '', path = '']) => [path, hash])),
    texts: new Map(all('text').map(([path = '', text = '']) => [path, Buffer.from(text, 'base64').toString()])),
    disks: new Map(
      all('disk').map(([content, freeKib, ...mountPoint], at) => [
        disks[at] ?? '',
        {
          content: content as DiskFacts['content'],
          freeBytes: Number(freeKib) * 1_024,
          mountPoint: mountPoint.join(' '),
        },
      ]),
    ),
    clockOffsetMs: { min: clockMs - receivedMs, max: clockMs - sentMs },
    lines: all,
  }
}
