/** The entry point of a Piscina worker. */
import type { MessagePort } from 'node:worker_threads'
import { workerData } from 'piscina'
import { hasAddon } from '#first-use'
import { addon } from '../../engine/native.js'
import type { WorkerData } from './messages.js'
import type * as programs from './programs.js'
import { TaskLoop } from './task-loop.js'

const data = workerData as WorkerData
const { createPrograms } = (await import(data.programsUrl)) as typeof programs
let loop: TaskLoop | undefined

if (data.lane === 'long' && hasAddon()) addon.lowerThreadPriority()

/** One Piscina task, which runs plans until the worker is idle. @param port  comes with the first one */
export default function serve(port: MessagePort | undefined): Promise<void> {
  return (loop ??= new TaskLoop(data, createPrograms(data.limits), port!)).serve()
}
