/** Runs commands on a host as root, with the system's `ssh`. */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { resolve } from 'node:path'
import { Readable } from 'node:stream'
import { ignore } from '../common/assert.js'
import { shellWord } from '../common/shell.js'
import { CommandError } from '../runtime/process/command-error.js'
import type { Host, Topology } from './topology.js'

export interface Remote {
  /** Runs a script under `sh -e`. @returns its standard output @throws CommandError */
  run(host: Host, script: string): Promise<string>
  /** Runs a one-line command with a local file as its standard input. @throws CommandError */
  upload(host: Host, command: string, path: string): Promise<void>
}

/** A script's line that starts with this is reported at once, and is not part of its output. */
export const progressPrefix = 'waiting: '

const progressLine = new RegExp(`^${progressPrefix}.*\n`, 'gm')
const outputCharsMax = 4 << 20
/** The exit code with which ssh reports its own failure. */
const sshFailed = 255
/** The login shell sees only this fixed text and one quoted word, so it need not be a POSIX shell. */
const asRoot = shellWord('[ "$(id -u)" = 0 ] && exec sh -c "$0"; exec sudo -n sh -c "$0"')

/** No option here concerns host keys. BatchMode turns a question about an unknown key into a failure. */
function sshArguments({ user, port, config }: Topology['ssh'], folder: string, host: Host): string[] {
  return [
    '-T',
    ...['BatchMode=yes', 'ConnectTimeout=15', 'ServerAliveInterval=15'].flatMap(option => ['-o', option]),
    ...(config === undefined ? [] : ['-F', resolve(folder, config)]),
    ...(user === undefined || host.ssh.includes('@') ? [] : ['-l', user]),
    ...(port === undefined ? [] : ['-p', String(port)]),
    '--',
    host.ssh,
  ]
}

/** Starts a one-line command on a host. */
export const spawnAsRoot = (
  settings: Topology['ssh'],
  folder: string,
  host: Host,
  command: string,
): ChildProcessWithoutNullStreams =>
  spawn('ssh', [...sshArguments(settings, folder, host), `sh -c ${asRoot} ${shellWord(command)}`])

/** @param timeoutMs  the limit for each command */
export function openSsh(
  settings: Topology['ssh'],
  folder: string,
  timeoutMs: number,
  say: (text: string) => void = () => {},
): Remote {
  const ssh = (host: Host, command: string, input: Readable): Promise<string> =>
    new Promise((done, fail) => {
      const child = spawnAsRoot(settings, folder, host, command)
      const text = { stdout: '', stderr: '' }
      for (const name of ['stdout', 'stderr'] as const) {
        child[name].setEncoding('utf8').on('data', (chunk: string) => {
          text[name] = (text[name] + chunk).slice(-outputCharsMax).replace(progressLine, line => {
            say(`${host.address}: ${line.trim()}`)
            return ''
          })
        })
      }
      const failWith = (code: string, reason: string): void => {
        clearTimeout(timer)
        child.kill()
        for (const stream of [input, child.stdout, child.stderr]) stream.destroy()
        fail(new CommandError(code, `${host.address}: ${reason.trim().replace(/\r?\n/g, '\n    ')}`))
      }
      const timer = setTimeout(() => {
        failWith('Timeout', `not done within --timeout ${timeoutMs / 1_000} s. See there: systemctl status 'karst-*'`)
      }, timeoutMs)
      child.stdin.on('error', error => ignore(error, 'the exit code says why ssh stopped reading'))
      input.on('error', error => failWith('HostFailed', error.message)).pipe(child.stdin)
      child.on('error', error => failWith('Unreachable', `cannot run ssh: ${error.message}`))
      child.on('close', code => {
        clearTimeout(timer)
        if (code === 0) done(text.stdout)
        else if (code !== sshFailed) failWith('HostFailed', `${text.stdout}${text.stderr}` || `exit code ${code}`)
        else
          failWith('Unreachable', `${text.stderr.trim()}\n\`ssh ${host.ssh}\` must work without a question or password`)
      })
    })
  return {
    // Standard input keeps secrets out of process lists. The function makes the shell read the whole script before it runs any of it.
    run: (host, script) => ssh(host, 'sh -es', Readable.from([`main() {\n${script}\n}\nmain </dev/null\n`])),
    upload: async (host, command, path) => void (await ssh(host, command, createReadStream(path))),
  }
}
