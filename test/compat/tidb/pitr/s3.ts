import { ListObjectsV2Command } from '@aws-sdk/client-s3'
import type { Seaweed } from '../../../backup/seaweed.js'

/** The URL has all that BR and the stores need, so that they look for nothing elsewhere. */
export const s3Url = ({ endpoint, region, credentials }: Seaweed, prefix: string): string =>
  `s3://backups/${prefix}?endpoint=${endpoint}` +
  `&region=${region}&provider=other&access-key=${credentials.accessKeyId}&secret-access-key=${credentials.secretAccessKey}`

/** The first 1,000 keys with the prefix. */
export async function keysIn({ client }: Seaweed, prefix: string): Promise<string[]> {
  const { Contents: objects = [] } = await client.send(new ListObjectsV2Command({ Bucket: 'backups', Prefix: prefix }))
  return objects.map(({ Key: key }) => key!)
}
