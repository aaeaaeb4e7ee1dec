/** Messages between a playground and the nodes that it started. They use Node's IPC channel, which no other process can reach. */
import type { ChildProcess } from 'node:child_process'
import { ignore } from '../../common/assert.js'
import type { Action, Playground, PlaygroundState } from '../../dashboard/api.js'
import { usageError } from '../../runtime/process/command-error.js'
import { StoreFaults, type InnerFault } from '../../server/process/store-faults.js'

/** A request from PD. Without an action, it only asks for the state. */
interface LinkRequest {
  readonly id: number
  readonly action?: Action | undefined
}
type LinkResponse = { readonly id: number } & ({ readonly state: PlaygroundState } | { readonly refusal: string })

export function sendToChild(child: ChildProcess, message: LinkResponse | InnerFault): void {
  child.send(message, error => {
    ignore(error, 'a node that is gone needs no message')
  })
}

export function serveRequests(child: ChildProcess, playground: Playground): void {
  child.on('message', async ({ id, action }: LinkRequest) => {
    try {
      if (action !== undefined) await playground.act(action)
      sendToChild(child, { id, state: await playground.state() })
    } catch (error) {
      sendToChild(child, { id, refusal: (error as Error).message })
    }
  })
}

function listenToParent<T>(onMessage: (message: T) => void): void {
  if (process.channel === undefined) throw usageError('--in-playground is for nodes that `karst playground` starts')
  process.on('message', message => {
    onMessage(message as T)
  })
  process.channel.unref()
}

/** Runs in a store: applies the faults that the parent process sends. */
export function faultsOfParent(): StoreFaults {
  const faults = new StoreFaults()
  listenToParent<InnerFault>(fault => {
    faults.set(fault)
  })
  return faults
}

/** Runs in a PD member: forwards the dashboard's requests to the parent process. */
export function playgroundOfParent(): Playground {
  const waiting = new Map<number, (response: LinkResponse) => void>()
  const settle = (response: LinkResponse): void => {
    waiting.get(response.id)?.(response)
    waiting.delete(response.id)
  }
  let lastId = 0
  const request = (action?: Action): Promise<PlaygroundState> =>
    new Promise((resolve, reject) => {
      const id = ++lastId
      waiting.set(id, response => ('state' in response ? resolve(response.state) : reject(new Error(response.refusal))))
      process.send!({ id, action } satisfies LinkRequest, (error: Error | null) => {
        if (error) settle({ id, refusal: 'the playground has ended' })
      })
    })
  listenToParent(settle)
  return {
    state: request,
    act: async action => {
      await request(action)
    },
  }
}
