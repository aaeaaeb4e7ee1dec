/** A worker thread that makes the file system calls of one data directory. */
import fs from 'node:fs'
import { parentPort } from 'node:worker_threads'
import type { DiskRequest, DiskResponse } from './disk-io.js'

function respond({ name, args }: DiskRequest): DiskResponse {
  try {
    return { value: Reflect.apply(fs[`${name}Sync`], fs, args) }
  } catch (error) {
    const { message, code = '' } = error as NodeJS.ErrnoException
    return { error: { message, code } }
  }
}

parentPort!.on('message', (request: DiskRequest) => {
  parentPort!.postMessage(respond(request))
})
