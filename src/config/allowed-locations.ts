/** `backup.allowed-locations`. An entry covers itself and everything below it. */
import { isAbsolute } from 'node:path'

/** `s3://BUCKET/PREFIX` on AWS, or `ENDPOINT/BUCKET/PREFIX` on another server. Both end in `/`. */
export function s3Url(endpoint: string, path: string): string {
  return endpoint === '' ? closed(`s3://${path}`) : closed(new URL(endpoint).href) + closed(path)
}

const closed = (path: string): string => path.replace(/\/*$/, '/')

export const isBelow = (path: string, top: string): boolean => closed(path).startsWith(closed(top))

/** @returns the absolute path or the result of `s3Url`; undefined if the entry is malformed */
export function parseAllowed(entry: string): string | undefined {
  if (isAbsolute(entry)) return entry
  const [, endpoint = '', path] = /^(?:s3:\/|(https?:\/\/[^/@?#]+))\/([^/?#][^?#]*)$/.exec(entry) ?? []
  return path === undefined || (endpoint !== '' && !URL.canParse(endpoint)) ? undefined : s3Url(endpoint, path)
}
