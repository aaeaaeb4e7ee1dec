/** The service manager's end of sd_notify's protocol: a real datagram socket. Node has none, so python3 listens (the addon's build needs it). */
import { spawn } from 'node:child_process'
import type { Test } from 'tap'
import { waitFor } from '../../src/verify/waiting.js'

const listener = `
import json, socket, sys
own = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
name = sys.argv[1]
own.bind('\\0' + name[1:] if name[0] == '@' else name)
print(flush=True)
while True: print(json.dumps(own.recv(65536).decode()), flush=True)
`
const heardMsMax = 60_000

export interface NotifySocket {
  readonly address: string
  /** Datagrams so far. */
  readonly messages: readonly string[]
  /** Resolves when `count` datagrams behind the first `from` match. */
  heard(pattern: RegExp, count?: number, from?: number): Promise<void>
}

/** @param address  a path, or `@name` for the abstract namespace */
export async function listenNotify(t: Pick<Test, 'teardown'>, address: string): Promise<NotifySocket> {
  const child = spawn('python3', ['-c', listener, address], { stdio: ['ignore', 'pipe', 'inherit'] })
  t.teardown(() => {
    child.kill('SIGKILL')
  })
  let text = ''
  const messages: string[] = []
  const bound = new Promise<void>((resolve, reject) => {
    child.once('exit', code => {
      reject(new Error(`the listener ended with ${code}`))
    })
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      resolve()
      const lines = `${text}${chunk}`.split('\n')
      text = lines.pop() ?? ''
      messages.push(...lines.filter(line => line !== '').map(line => JSON.parse(line) as string))
    })
  })
  await bound
  const heard = async (pattern: RegExp, count = 1, from = 0): Promise<void> => {
    await waitFor(
      `${count} of ${String(pattern)}`,
      heardMsMax,
      () => messages.slice(from).filter(message => pattern.test(message)).length >= count || undefined,
    ).catch((error: unknown) => {
      throw new Error(`${String(error)}; heard: ${JSON.stringify(messages.slice(-5))}`)
    })
  }
  return { address, messages, heard }
}
