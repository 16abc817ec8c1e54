"""Where the bytes of images lie: a file for each kind of image store, with the interface of `base`."""
